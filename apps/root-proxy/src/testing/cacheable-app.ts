/** A deployment that serves one app, which sets any response headers on request, under protected and published names. */
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { installIssuedCertificate } from '@xylem/pki';
import { sendPublishRequest } from '@xylem/api';
import { eventually } from '@xylem/testkit/eventually';
import { DOMAIN } from './credentials.ts';
import { claimedBy, WITHOUT_TUNNELS, World } from './world.ts';
import type { WorldProxy } from './world.ts';

export const HOSTS = {
  protected: 'wiki.apps.example',
  /** Protected, and reached over HTTP/2. */
  http2: 'h2.apps.example',
  /** Protected, with `responseHeaders` that invite caching. */
  configured: 'configured.apps.example',
  published: 'demo.public.example',
} as const;

const POLICY = `apps:
  ${HOSTS.protected}: wiki.berlin:80
  ${HOSTS.http2}: { upstream: 'h2.berlin:80', protocol: http2 }
  ${HOSTS.configured}:
    upstream: wiki.berlin:80
    responseHeaders: { Cache-Control: 'public, max-age=60', X-Accel-Expires: '60' }
rules:
  - { name: all, allow: [alice], leaves: ['*'], nodes: ['*'], publish: ['*.public.example'] }
`;

export interface CacheableApp {
  readonly world: World;
  readonly proxy: WorldProxy;
  /** The request header that authenticates alice. */
  readonly signedIn: OutgoingHttpHeaders;
  close(): Promise<void>;
}

/** Returns the path at which the app answers with these headers. `status` and `trailer` are not sent as headers. */
export function pathFor(headers: Readonly<Record<string, string>>): string {
  return `/report.pdf?${new URLSearchParams(headers).toString()}`;
}

function parsePath(path = ''): { status: number; headers: Record<string, string>; trailers: Record<string, string> } {
  const { status = '200', trailer, ...headers } = Object.fromEntries(new URL(path, 'http://app').searchParams);
  return { status: Number(status), headers, trailers: trailer === undefined ? {} : { [trailer]: 'public', sum: '1' } };
}

/** Sends a GET request over HTTP/1.1 to a loopback port, and reads the whole response. */
export async function get(
  port: number,
  path: string,
  headers: OutgoingHttpHeaders,
): Promise<IncomingMessage & { body: string }> {
  const sent = request({ host: '127.0.0.1', port, path, headers, agent: false }).end();
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  return Object.assign(response, { body: await text(response) });
}

/** Starts the deployment. Each response body of the app is `secret` and the number of that response. */
export async function startCacheableApp({ isForwarded = false } = {}): Promise<CacheableApp> {
  const world = await World.create(undefined, POLICY);
  let count = 0;
  const wiki = createServer(({ url }, response) => {
    const { status, headers, trailers } = parsePath(url);
    response.writeHead(status, headers).addTrailers(trailers);
    response.end(`secret ${(count += 1)}`);
  });
  const h2 = createHttp2Server(({ url }, response) => {
    const { status, headers } = parsePath(url);
    response.writeHead(status, headers).end(`secret ${(count += 1)}`);
  });
  for (const [name, server] of Object.entries({ wiki, h2 })) {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    world.nodes.set(name, (server.address() as AddressInfo).port);
  }
  const proxy = await world.proxy('p1', isForwarded ? WITHOUT_TUNNELS : {});
  const holder = isForwarded ? await world.proxy('p2') : proxy;
  await world.agent('berlin', 'a1');
  await eventually('the root proxy is claimed', () => claimedBy(holder, 'a1'));
  await publish(world);
  const isPublished = async (): Promise<boolean> =>
    (await get(proxy.ports.public, '/', { host: HOSTS.published })).body.startsWith('secret');
  await eventually(isPublished);
  const close = async (): Promise<void> => {
    await world.close();
    wiki.close();
    h2.close();
  };
  return { world, proxy, signedIn: { 'proxy-authorization': `Bearer ${world.token('alice')}` }, close };
}

async function publish({ credentials, registry, tempDir }: World): Promise<void> {
  const [alice, directory] = [{ kind: 'user', user: 'alice' } as const, join(tempDir, 'alice')];
  const enrol = [{ host: '127.0.0.1', port: registry?.enrolPort ?? 0 }];
  const issued = await credentials.authority.issue(alice, credentials.ttlMs);
  installIssuedCertificate(directory, alice, issued, { domain: DOMAIN, trustGeneration: 1, enrol });
  await sendPublishRequest(directory, { at: HOSTS.published, to: 'wiki.berlin:80' });
}
