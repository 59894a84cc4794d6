/** What must hold during and after every fault. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { StatusMatrix } from '@xylem/status';
import { eventually } from '@xylem/testkit/eventually';
import { PORTS } from './deployment.ts';
import type { Deployment, Host } from './deployment.ts';
import type { Fault } from './faults.ts';

/** How long dials may fail after a fault begins or ends. It covers the liveness timeouts. */
const FAILOVER_MS = 30_000;
/** How long every dial must then succeed. */
const STEADY_MS = 10_000;
const DIAL_INTERVAL_MS = 500;
const DIAL_TIMEOUT_MS = 15_000;
const PATIENTLY = { timeoutMs: 45_000, intervalMs: 3_000, retryErrors: true };

/** A connection to the echo node that keeps sending random bytes. */
export class Transfer {
  readonly #socket: Socket = connect(PORTS.forward, '127.0.0.1');
  readonly #sent: Buffer[] = [];
  readonly #received: Buffer[] = [];
  readonly #timer = setInterval(() => this.#send(), 200);
  readonly #closed = new Promise((resolve) => this.#socket.once('close', resolve));

  constructor() {
    this.#socket.on('data', (chunk: Buffer) => this.#received.push(chunk)).on('error', () => undefined);
    this.#send();
  }

  get hasStarted(): boolean {
    return this.#received.length > 0;
  }

  /** Closes the connection. Resolves with the number of bytes, once all have come back in order. */
  async finish(timeoutMs = PATIENTLY.timeoutMs): Promise<number> {
    clearInterval(this.#timer);
    const timer = setTimeout(() => this.#socket.destroy(new Error('timed out')), timeoutMs);
    this.#socket.end();
    await this.#closed;
    clearTimeout(timer);
    const [sent, received] = [Buffer.concat(this.#sent), Buffer.concat(this.#received)];
    assert.ok(
      sent.equals(received),
      `sent ${sent.length} bytes, and received ${received.length}: ${this.#socket.errored}`,
    );
    return sent.length;
  }

  #send(): void {
    const chunk = randomBytes(2_048);
    this.#sent.push(chunk);
    this.#socket.write(chunk);
  }
}

export function dial(): Promise<number> {
  return new Transfer().finish(DIAL_TIMEOUT_MS);
}

/** Dials through a running client until that works steadily, and then through a new one. Returns a summary. */
export async function checkDials({ laptop }: Deployment, isLasting: boolean): Promise<string> {
  const startedAt = performance.now();
  const elapsedMs = (): number => performance.now() - startedAt;
  let [count, failures, lastFailureMs] = [0, 0, 0];
  for (; elapsedMs() < Math.max(isLasting ? FAILOVER_MS : 0, lastFailureMs) + STEADY_MS; count += 1) {
    const dialledMs = elapsedMs();
    try {
      await dial();
    } catch (cause) {
      if (dialledMs > FAILOVER_MS) throw new Error(`dials fail despite a healthy path:\n${laptop.logTail}`, { cause });
      [failures, lastFailureMs] = [failures + 1, elapsedMs()];
    }
    await delay(DIAL_INTERVAL_MS);
  }
  assert.equal(await laptop.run(['connect', `echo.berlin:${PORTS.node}`], 'hello'), '0 hello');
  return `${failures} of ${count} dials failed${failures === 0 ? '' : ` in the first ${Math.ceil(lastFailureMs / 1_000)} s`}`;
}

function listAnsweringProxies({ proxies }: Deployment, faults: readonly Fault[]): readonly Host[] {
  return proxies.filter((host) => !faults.some(({ silences }) => silences === host));
}

/** Dials through each root proxy that can answer, including any that the load balancer has removed. */
export async function checkDirectDials(deployment: Deployment, faults: readonly Fault[]): Promise<void> {
  for (const { name, address } of listAnsweringProxies(deployment, faults)) {
    const args = ['connect', `echo.berlin:${PORTS.node}`, '--root', `${address}:7200`];
    const result = await deployment.laptop.run(args, 'hello');
    assert.equal(result, '0 hello', `a dial through ${name} ended with: ${result}`);
  }
}

/** Asks each root proxy that can answer. No root proxy may have two claims, and `doctor` must name every fault. */
export async function checkReports(deployment: Deployment, faults: readonly Fault[]): Promise<void> {
  for (const proxy of listAnsweringProxies(deployment, faults)) {
    const claimed = await listClaimedProxies(deployment, proxy);
    assert.equal(new Set(claimed).size, claimed.length, `${proxy.name} reports claims on ${claimed.join(', ')}`);
    const diagnose = async (): Promise<true> => {
      const report = await deployment.laptop.run(['doctor', '--root', `${proxy.address}:7200`]);
      const problems = report.match(/^(?:warn|fail) .*/gim)?.join('\n') ?? '';
      // Without a registry, a root proxy can report only that.
      if (problems.includes(`no registry has responded to ${proxy.name}`)) return true;
      assert.match(report, /^ok +store/m, `${proxy.name} uses a registry without a store: ${report}`);
      for (const { name, diagnosis } of faults.filter(({ isInBalancer }) => isInBalancer !== true))
        assert.ok(diagnosis?.test(problems) ?? true, `${name} is missing in: ${report}`);
      return true;
    };
    await eventually(`doctor names every fault through ${proxy.name}`, diagnose, PATIENTLY);
  }
  for (const { diagnosis } of faults.filter(({ isInBalancer }) => isInBalancer))
    await eventually(
      () => deployment.laptop.run(['doctor']),
      new RegExp(`^warn .*${diagnosis?.source ?? ''}`, 'm'),
      PATIENTLY,
    );
}

/** Waits until both root proxies and both agents agree that each root proxy has exactly one claim. */
export async function checkRecovery(deployment: Deployment): Promise<void> {
  const agree = async (): Promise<true> => {
    for (const proxy of deployment.proxies) assert.deepEqual(await listClaimedProxies(deployment, proxy), ['p1', 'p2']);
    let claims = 0;
    for (const agent of deployment.agents) {
      const status = await agent.run(['status', '--dir', agent.dir]);
      claims += Number(/connected to 2 of 2 .*\((\d) active/.exec(status)?.[1] ?? assert.fail(status));
    }
    assert.equal(claims, deployment.proxies.length);
    return true;
  };
  await eventually('each root proxy has exactly one claim', agree, { ...PATIENTLY, timeoutMs: 120_000 });
}

async function listClaimedProxies({ laptop }: Deployment, { address }: Host): Promise<readonly string[]> {
  const output = await laptop.run(['status', '--json', '--root', `${address}:7200`]);
  assert.match(output, /^0 \{/);
  const { leaves } = JSON.parse(output.slice(2)) as StatusMatrix;
  const cells = leaves.flatMap(({ agents }) => agents).flatMap((agent) => agent.cells);
  return cells.flatMap(({ state, proxy }) => (state === 'claimed' || state === 'provisional' ? proxy : [])).sort();
}
