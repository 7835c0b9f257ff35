FROM applications-base
ENV PYTHONUNBUFFERED=1
WORKDIR /app
COPY *.py ./
USER nobody
CMD ["celery", "--app", "tasks", "worker", "--concurrency", "1", "--loglevel", "info"]
