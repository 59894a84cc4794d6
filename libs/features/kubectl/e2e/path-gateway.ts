/** Serves an API server only under a path, as Rancher does. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { createServer, request } from 'node:https';
import { pipeline } from 'node:stream';
import type { Duplex } from 'node:stream';
import { connect } from 'node:tls';
import type { KubernetesServer } from '@xylem/harness';
import { freeAddress } from '@xylem/testkit';

const PATH = '/k8s/clusters/c-m-abcde';

/** The gateway presents the API server's own certificate. */
export async function startPathGateway(cluster: KubernetesServer): Promise<{ url: string; close: () => void }> {
  const cert = readFileSync(cluster.caFile);
  const key = readFileSync(cluster.caFile.replace(/crt$/, 'key'));
  const upstream = { host: '127.0.0.1', port: Number(new URL(cluster.url).port), ca: cert };
  const strip = ({ url = '' }: IncomingMessage): string | undefined =>
    url.startsWith(`${PATH}/`) ? url.slice(PATH.length) : undefined;
  const server = createServer({ cert, key }, (incoming, response) => {
    const path = strip(incoming);
    if (path === undefined) return void response.writeHead(404).end();
    const sent = request(
      { ...upstream, path, method: incoming.method, headers: incoming.rawHeaders, agent: false },
      (reply) => {
        response.writeHead(reply.statusCode ?? 502, reply.rawHeaders).flushHeaders();
        pipeline(reply, response, () => undefined);
      },
    );
    incoming.pipe(sent).on('error', () => response.destroy());
  });
  server.on('upgrade', (incoming: IncomingMessage, socket: Duplex, head: Buffer) => {
    const path = strip(incoming);
    if (path === undefined) return void socket.destroy();
    const headers = incoming.rawHeaders.map((text, index) => text + (index % 2 === 0 ? ': ' : '\r\n')).join('');
    const far = connect(upstream);
    far.write(`${incoming.method} ${path} HTTP/1.1\r\n${headers}\r\n`);
    far.write(head);
    pipeline(socket, far, socket, () => undefined);
  });
  const url = new URL(`https://${await freeAddress()}${PATH}`);
  await once(server.listen(Number(url.port), url.hostname), 'listening');
  return { url: url.href, close: () => server.close().closeAllConnections() };
}
