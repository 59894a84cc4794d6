import { access, AccessService } from '@xylem/wire/access';

const PLACES = ['amsterdam', 'austin', 'cairo', 'denver', 'dublin', 'lagos', 'lima', 'madrid', 'osaka', 'oslo', 'pune'];
const KINDS = ['depot', 'lab', 'office', 'plant', 'store'];
const NODES = [
  { name: 'gateway', ports: [22] },
  { name: 'db', ports: [22, 5_432] },
  { name: 'camera', ports: [443] },
  { name: 'desktop', ports: [3_389] },
  { name: 'sensors', ports: [1_883] },
];
const SERVERS: readonly (readonly [role: string, ports: number[]])[] = [
  ['web', [22, 443]],
  ['db', [22, 5_432]],
  ['worker', [22]],
  ['cache', [22, 6_379]],
];
const OFFLINE_EVERY = 37;
const LARGE_SITE_NODES = 206;

/** The part of Playwright's WebSocketRoute that `addSampleSites` uses. */
interface SocketRoute {
  connectToServer(): SocketRoute;
  onMessage(handler: (message: string | Buffer) => void): void;
  send(message: Buffer): void;
}

interface RequestRoute {
  fetch(): Promise<{ ok(): boolean; body(): Promise<Buffer> }>;
  fulfill(response: { body: Buffer }): Promise<void>;
  abort(): Promise<void>;
}

interface RoutablePage {
  route(url: RegExp, handler: (route: RequestRoute) => Promise<void>): Promise<unknown>;
  routeWebSocket(url: RegExp, handler: (route: SocketRoute) => void): Promise<unknown>;
}

/**
 * Adds generated sites to every live list of machines that a browser page receives from its root proxy. No agents
 * run for them. The first, `datacenter`, has 206 nodes, and every 37th is offline.
 */
export async function addSampleSites(page: RoutablePage, count: number): Promise<void> {
  await addSamples(page, count, describeGateway);
}

/** Like `addSampleSites`, but each site is one labelled server that offers only itself. */
export async function addSampleServers(page: RoutablePage, count: number): Promise<void> {
  await addSamples(page, count, describeServer);
  await page.route(new RegExp(`${AccessService.getStatus.path}$`), async (route) => {
    const response = await route.fetch().catch(() => undefined);
    if (response?.ok() !== true) return route.abort();
    const status = access.GetStatusResponse.decode(await response.body());
    const { machines } = access.ListMachinesResponse.decode(encodeSamples(count, describeServer, 0));
    for (const { leaf, agent, offline } of machines) {
      const tunnel = access.TunnelStatus.fromPartial({ leaf, agent, state: 'claimed' });
      if (offline) status.absent.push(access.KnownAgent.fromPartial({ leaf, agent, ...offline }));
      else for (const { tunnels } of status.proxies) tunnels.push(tunnel);
    }
    await route.fulfill({ body: Buffer.from(access.GetStatusResponse.encode(status).finish()) });
  });
}

type Describe = (index: number) => Pick<access.Machine, 'leaf' | 'agent' | 'nodes' | 'labels'>;

function describeGateway(index: number): ReturnType<Describe> {
  const nodes =
    index === 0
      ? Array.from({ length: LARGE_SITE_NODES }, (_, rack) => ({ name: `rack-${rack + 1}`, ports: [22] }))
      : NODES.slice(0, 1 + ((index * index + (index >> 2)) % NODES.length));
  const leaf = index === 0 ? 'datacenter' : `${PLACES[index % PLACES.length]}-${KINDS[index % KINDS.length]}-${index}`;
  return access.Machine.fromPartial({ leaf, agent: 'gateway', nodes });
}

function describeServer(index: number): ReturnType<Describe> {
  const env = index % 3 === 0 ? 'stg' : 'prod';
  const [role = '', ports = []] = SERVERS[index % SERVERS.length] ?? [];
  const leaf = `${env}-${PLACES[index % PLACES.length]}-${role}-${index}`;
  const labels = { leaf, labels: [`env=${env}`, `role=${role}`, ...(index % 9 === 1 ? ['ring=canary'] : [])] };
  return access.Machine.fromPartial({ leaf, agent: leaf, nodes: [{ name: leaf, ports }], labels });
}

async function addSamples(page: RoutablePage, count: number, describe: Describe): Promise<void> {
  await page.routeWebSocket(new RegExp(`${AccessService.listMachines.path}$`), (browser) => {
    let samples: Uint8Array | undefined;
    browser.connectToServer().onMessage((message) => {
      const real = Buffer.from(message);
      samples ??= encodeSamples(count, describe, access.ListMachinesResponse.decode(real).proxies.length);
      // Concatenating two Protobuf messages concatenates their repeated fields.
      browser.send(Buffer.concat([real, samples]));
    });
  });
}

function encodeSamples(count: number, describe: Describe, proxies: number): Uint8Array {
  const machines = Array.from({ length: count }, (_, index) => {
    const isOffline = index % OFFLINE_EVERY === OFFLINE_EVERY - 1;
    const offline = { absentMs: BigInt(index * 60_000), lastProxy: 'p1', detail: 'the connection was lost' };
    return {
      ...describe(index),
      claims: isOffline ? [] : Array.from({ length: proxies }, (__, proxy) => proxy),
      openConnections: !isOffline && index % 7 === 0 ? index % 5 : 0,
      offline: isOffline ? offline : undefined,
    };
  });
  return access.ListMachinesResponse.encode(access.ListMachinesResponse.fromPartial({ machines })).finish();
}
