"""The Python worker of test_encryption.py. Its child is for the TypeScript worker."""

import logging
import os

import acta

logging.basicConfig(level=logging.DEBUG)
client = acta.Client(middleware=[acta.Encryption(os.environ["ACTA_ENCRYPTION_KEYS"], readable=["/tenant"])])
worker = acta.Worker(client.queue("plain/orders"))


@worker.handler("order")
async def order(item):
    async def look_up():
        return item.payload["account"]

    # An awaited step is stored under a name that looks like one of the engine's own.
    account = await item.step("look up", look_up)
    payload = await item.aio.step("extend", lambda: {**item.payload, "account": f"{account} >python"})
    await item.aio.spawn("review", [{"name": "review", "payload": payload}], queue="plain/reviews")
    (child,) = [child async for child in (await item.aio.wait_for_children(step="review")).results()]
    return {"steps": [account, payload["account"]], "review": child.output}


worker.run()
