ARG PYTHON_IMAGE=python:3.13-slim
FROM ${PYTHON_IMAGE}
# With a base image that has the driver, the build needs no network.
RUN python3 -c 'import psycopg' 2>/dev/null || pip install --no-cache-dir 'psycopg[binary]~=3.2'
ENV PYTHONUNBUFFERED=1
WORKDIR /app
USER nobody
COPY . .
