/** The web app of the benchmark, and the two ways of reaching it from outside its site. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DeploymentFiles, ECHO_PORT } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startNginx } from '@xylem/testkit';
import { createSelfSigned } from '../other-tunnels.ts';
import { READY_MS, portOfAddress } from '../run.ts';
import type { BenchRun } from '../run.ts';
import { startTunnels } from '../tunnels.ts';

export const APP_HOST = 'gallery.test';
export const THUMBNAILS = 200;
export const TRANSFER_BYTES = 16_000_000;

export interface WebRoute {
  readonly name: string;
  readonly port: number;
  /** The headers with which a client signs in. */
  readonly headers: Readonly<Record<string, string>>;
  /** The processes that forward requests. */
  readonly pids: readonly number[];
  readonly stop: () => Promise<unknown>;
}

const POLICY = `apps: { ${APP_HOST}: 'echo.berlin:${ECHO_PORT}' }
rules: [{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'] }]`;
/** A GIF of one pixel. Decoders ignore the padding that follows it. */
const PIXEL = Buffer.from('R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7', 'base64');

export function startGallery(directory: string): ReturnType<typeof startNginx> {
  const files = new DeploymentFiles(join(directory, 'gallery'));
  const images = Array.from({ length: THUMBNAILS }, (_, index) => `<img src="a.gif?${index}" width=40 height=40>`);
  files.writeText('index.html', `<!doctype html><link rel=icon href="data:,"><body>${images.join('')}`);
  writeFileSync(join(files.root, 'a.gif'), Buffer.concat([PIXEL, randomBytes(12_000 - PIXEL.length)]));
  writeFileSync(join(files.root, 'large'), randomBytes(TRANSFER_BYTES));
  return startNginx(
    files.root,
    (address) => `server { listen ${address}; root ${files.root}; add_header Cache-Control no-store;
      dav_methods PUT; client_max_body_size 0; }`,
  );
}

export async function startXylemRoute(run: BenchRun, app: number, linkHost: string): Promise<WebRoute> {
  const rig = await run.createRig({ policy: POLICY });
  await rig.startRegistry();
  const { service, addresses } = await rig.startProxy('p1');
  const port = portOfAddress(addresses.public);
  const agent = await rig.startAgent('berlin', 'a1', { root: `${linkHost}:${port}`, echo: `127.0.0.1:${app}` });
  await rig.recorder.until('the claim', () => rig.recorder.events(EVENT.claimRecorded)[0], READY_MS);
  const headers = { 'xylem-authorization': `Bearer ${rig.accessToken}` };
  return { name: 'Xylem', port, headers, pids: [service.pid, agent.pid], stop: () => rig.close() };
}

export async function startNginxRoute(run: BenchRun, app: number, linkHost: string): Promise<WebRoute> {
  const rig = await run.createRig();
  const [tunnel] = await startTunnels({ ...run, rig }, ['ssh'], {
    node: app,
    linkHost,
    probe: ({ port }) => fetch(`http://127.0.0.1:${port}`, { method: 'HEAD' }),
  });
  if (tunnel === undefined) throw new Error('this benchmark needs ssh and sshd; install OpenSSH');
  const files = new DeploymentFiles(join(rig.directory, 'nginx'));
  const { cert, key } = createSelfSigned(files);
  const { port, pid, stop } = await startNginx(
    files.root,
    (address) => `upstream app { server 127.0.0.1:${tunnel.endpoint.port}; keepalive 32; }
      server { listen ${address} ssl http2; ssl_protocols TLSv1.3; ssl_certificate ${cert}; ssl_certificate_key ${key};
        client_max_body_size 0; keepalive_requests 1000000; client_body_buffer_size 4m; http2_body_preread_size 4m;
        location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection "";
          proxy_request_buffering off; } }`,
  );
  const pids = [pid, ...Object.values(tunnel.processes).map((service) => service.pid)];
  return { name: 'nginx over ssh -R', port, headers: {}, pids, stop: () => stop().then(() => rig.close()) };
}
