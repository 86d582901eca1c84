"""An assistant that answers live, asks before it sends a mail, and takes follow-up messages."""

import asyncio
import random
from collections.abc import AsyncIterator

import acta

client = acta.AsyncClient()
chats = client.queue("plain/chats")
worker = acta.Worker(chats, concurrency=20)
worker.limit("model", rate="2/1s", steps_only=True)


async def model(question: str, is_flaky: bool) -> AsyncIterator[str]:
    """Stands in for a language model. It words each answer differently, and may hang up."""
    words = f"You asked: {question} Here is answer {random.randrange(1000)}, one word at a time.".split()
    for number, word in enumerate(words):
        if is_flaky and number == 6:
            raise ConnectionError("the model has hung up")
        await asyncio.sleep(0.1)
        yield word + " "


async def answer(item: acta.Item, question: str) -> str:
    tries = 0

    async def call() -> str:
        nonlocal tries
        text, tries = "", tries + 1
        async for token in model(question, is_flaky="flaky" in question and tries == 1):
            await item.aio.emit(token, stream="text")
            text += token
        return text

    return await item.aio.step("model", call, limit="model", max_attempts=3, backoff=0.5)


@worker.task
async def chat(question: str) -> str:
    """Returns the text that the page shows."""
    item, text = acta.current_item(), ""
    while question != "bye":
        text += await answer(item, question)
        if "mail" in question:
            await item.aio.emit("Send the mail?", stream="approval")
            is_approved = await item.aio.wait_signal("approve", step="approval")
            if is_approved:
                await item.aio.step("send", lambda: print("the mail is sent"))
            await item.aio.emit(note := "[sent] " if is_approved else "[not sent] ", stream="text")
            text += note
        question = await item.aio.wait_signal("say", step="follow-up")
    return text
