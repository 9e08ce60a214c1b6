// The port allocator of all JavaScript tests. It reserves blocks of ports as tests/src/port.rs does, so concurrent
// runs never share a port.

import { createServer } from "node:net";

const [FIRST_PORT, END_PORT, BLOCK_PORTS] = [12_000, 32_000, 100];

/** Returns a listening server, or null if the address is in use. */
function listen(...address) {
  return new Promise((resolve) => {
    const server = createServer().on("error", () => resolve(null));
    server.listen(...address, () => resolve(server.unref()));
  });
}

const close = (servers) => Promise.all(servers.map((server) => server && new Promise((done) => server.close(done))));

/** Allocates `count` consecutive ports for the life of this process, and returns the first. */
export async function freePort(count = 1) {
  for (let first = FIRST_PORT; first + count <= END_PORT; first += BLOCK_PORTS) {
    const ports = Array.from({ length: count }, (_, index) => first + index);
    // The name fills the socket address, because some versions of Node pad a shorter one.
    const names = ports.filter((it) => it % BLOCK_PORTS === 0).map((it) => `\0leat-test-ports-${it}`.padEnd(108, "."));
    const blocks = await Promise.all(names.map((name) => listen(name)));
    if (blocks.every(Boolean)) {
      const probes = await Promise.all(ports.map((port) => listen(port, "127.0.0.1")));
      await close(probes);
      if (probes.every(Boolean)) return first;
    }
    await close(blocks);
  }
  throw new Error(`all ports from ${FIRST_PORT} to ${END_PORT} are reserved`);
}
