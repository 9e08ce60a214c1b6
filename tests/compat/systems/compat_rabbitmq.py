"""Tests RabbitMQ beside a broker: a queue is forwarded to a topic, and Celery tasks (celery_app.py)
write records while a worker is killed. rabbitmq-server and epmd must be on PATH."""

import os
import subprocess
import sys
from collections import Counter

import pika
from checks import Checks, equal
from leat_tools.ports import free_port
from leat_tools.wait import wait_until
from pika.adapters.blocking_connection import BlockingChannel
from stage import WAIT, Stage
from topics import Topics

MESSAGES = 2000
TASKS = 1000
PROCESSES = 2
checks = Checks("rabbitmq")
check, name = checks.check, checks.topic
topics = Topics(checks.bootstrap)


def read(topic: str) -> Counter[int]:
    return Counter(int(value) for value in topics.read(topic))


with Stage(checks) as stage:
    port, names = free_port(), str(free_port())
    # Erlang's name server. RabbitMQ would otherwise start one that outlives it.
    stage.start("epmd", "epmd", "-port", names, "-address", "127.0.0.1")
    stage.start("rabbitmq", "rabbitmq-server", HOME=str(stage.directory), ERL_EPMD_PORT=names, RABBITMQ_NODENAME="compat@localhost",
                RABBITMQ_NODE_IP_ADDRESS="127.0.0.1", RABBITMQ_NODE_PORT=str(port), RABBITMQ_DIST_PORT=str(free_port()),
                RABBITMQ_MNESIA_BASE=str(stage.directory / "rabbitmq"), RABBITMQ_LOG_BASE=str(stage.directory), RABBITMQ_CONF_ENV_FILE="/dev/null",
                RABBITMQ_CONFIG_FILE=str(stage.directory / "none"), RABBITMQ_ENABLED_PLUGINS_FILE=str(stage.directory / "plugins"),
                RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-kernel inet_dist_use_interface {127,0,0,1}")

    channel: BlockingChannel

    def connected() -> bool:
        global channel
        try:
            channel = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port, heartbeat=0)).channel()
        except pika.exceptions.AMQPError:
            return False
        return True

    def worker(number: int) -> subprocess.Popen[bytes]:
        return stage.start(f"worker-{number}", sys.executable, "-B", "-m", "celery", "-A", "celery_app", "worker", "-n", f"worker-{number}",
                           "--concurrency", str(PROCESSES), BOOTSTRAP=checks.bootstrap)

    with check("a queue's messages go to a topic, and are acknowledged once it has them"):
        wait_until("RabbitMQ serves", connected, WAIT)
        channel.queue_declare(name, durable=True)
        channel.confirm_delivery()
        for i in range(MESSAGES):
            channel.basic_publish("", name, str(i).encode(), pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent))
        topics.create(3, name, f"{name}-tasks")
        batch: list[bytes] = []
        for method, _, body in channel.consume(name, inactivity_timeout=WAIT):
            assert method, "RabbitMQ delivers no more messages"
            batch.append(body)
            if len(batch) == 500:
                topics.write(name, batch)
                channel.basic_ack(method.delivery_tag, multiple=True)
                batch.clear()
                if method.delivery_tag == MESSAGES:
                    break
        channel.cancel()
        equal(read(name), Counter(range(MESSAGES)), "what the topic has")
        equal(channel.queue_declare(name, passive=True).method.message_count, 0, "the number of messages left")
    with check("Celery's tasks write records; a worker is killed, and another one completes its tasks"):
        os.environ["CELERY_BROKER"] = f"amqp://guest:guest@127.0.0.1:{port}//"
        from celery_app import record
        first = worker(1)
        for i in range(TASKS):
            record.delay(f"{name}-tasks", str(i))
        wait_until("a part of the tasks is done", lambda: read(f"{name}-tasks").total() > TASKS // 10, WAIT)
        stage.kill(first)
        assert read(f"{name}-tasks").total() < TASKS, "all was done when it was killed"
        worker(2)
        wait_until("every task is done", lambda: len(read(f"{name}-tasks")) == TASKS, WAIT)
        again = (read(f"{name}-tasks") - Counter(range(TASKS))).total()
        assert again <= PROCESSES, f"{again} tasks were done again"
checks.finish()
