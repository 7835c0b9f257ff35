"""The Celery application. Its broker and result backend are set in the environment."""

from celery import Celery

app = Celery("tasks")
app.conf.broker_heartbeat = 30
app.conf.broker_transport_options = {"confirm_publish": True}
# No connection survives a power cut of its server. With these settings, a worker tests an idle
# connection before it stores a result, and connects again if the test fails.
app.conf.redis_backend_health_check_interval = 1
app.conf.redis_retry_on_timeout = True


@app.task
def reverse(text):
    return text[::-1]
