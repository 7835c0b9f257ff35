"""The Celery application. Its broker and result backend are set in the environment."""

from celery import Celery

app = Celery("tasks")
app.conf.broker_heartbeat = 30
app.conf.broker_transport_options = {"confirm_publish": True}


@app.task
def reverse(text):
    return text[::-1]
