"""A trial subscription: a welcome mail, 14 days of trial, and a reminder unless a payment follows within 3 days."""

from datetime import timedelta

import acta

client = acta.Client()
worker = acta.Worker(client.queue("plain/trials"))


def send_mail(address: str, subject: str) -> None:
    print(f"to {address}: {subject}")


@worker.task
def run_trial(address: str) -> str:
    item = acta.current_item()
    item.step("welcome", lambda: send_mail(address, "Welcome"))
    item.sleep(timedelta(days=14), step="trial")
    try:
        item.wait_signal("paid", timedelta(days=3), step="payment")
    except TimeoutError:
        item.step("remind", lambda: send_mail(address, "Your trial has ended"))
        return "reminded"
    return "subscribed"


def sign_up(address: str) -> None:
    run_trial.using(key=address, unique=True).enqueue(address)
