// Ports for servers that a test stops and starts again.

import { once } from "node:events";
import { connect, createServer } from "node:net";

/**
 * Reserves a loopback port until this process ends, so that no other test's server can take it while its own is down.
 * An open connection holds it: Linux then gives the port to nobody who asks for a free one, but lets a server name it.
 */
export async function reservePort() {
  const listener = createServer();
  await once(listener.listen(0, "127.0.0.1"), "listening");
  const { port } = listener.address();
  const near = connect(port, "127.0.0.1");
  const [far] = await once(listener, "connection");
  listener.close();
  near.unref();
  far.unref();
  return port;
}
