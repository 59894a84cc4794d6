/** What must hold during and after every fault. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { StatusMatrix } from '@xylem/status';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { living, PORTS } from './deployment.ts';
import type { Deployment, Host } from './deployment.ts';
import type { Fault } from './faults.ts';

/** Added to every allowance above zero, because all machines share this computer's cores. */
const SLACK_MS = WAIT_MS / 30;
/** How long dials are watched after an allowance. */
const STEADY_MS = 5_000;
const DIAL_INTERVAL_MS = 500;
const CLIENT_TIMEOUT_MS = 10_000;
const DIAL_TIMEOUT_MS = 15_000;
export const PATIENTLY = { timeoutMs: 45_000, intervalMs: 3_000, retryErrors: true };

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

/** Dials through a running client twice a second, without waiting for earlier dials. */
export class Load {
  readonly #dials: Promise<void>[] = [];
  readonly #timer = setInterval(() => this.#dials.push(this.#dial()), DIAL_INTERVAL_MS);
  readonly #violations: string[] = [];
  #changedAt = performance.now();
  #allowanceMs = 0;
  #succeededAt = performance.now();
  #longestGapMs = 0;
  #failures = 0;

  /** Lets the dials that start within this time from now fail or wait. */
  forgive(allowanceMs: number): void {
    [this.#changedAt, this.#allowanceMs] = [performance.now(), allowanceMs && allowanceMs + SLACK_MS];
  }

  /** Stops dialling once the allowance is over. Resolves with a summary if every failure is forgiven. */
  async finish(): Promise<string> {
    await delay(Math.max(0, this.#changedAt + this.#allowanceMs + STEADY_MS - performance.now()));
    clearInterval(this.#timer);
    await Promise.all(this.#dials);
    const summary = `${this.#failures} of ${this.#dials.length} dials failed, and the longest gap was ${seconds(this.#longestGapMs)}`;
    assert.ok(this.#violations.length === 0, [summary, ...this.#violations.slice(0, 10)].join('\n'));
    return summary;
  }

  async #dial(): Promise<void> {
    const [startedMs, allowanceMs] = [performance.now() - this.#changedAt, this.#allowanceMs];
    const changedAt = this.#changedAt;
    try {
      await dial();
      const gapMs = performance.now() - this.#succeededAt;
      [this.#succeededAt, this.#longestGapMs] = [performance.now(), Math.max(this.#longestGapMs, gapMs)];
      // A dial can outwait an outage, up to its own timeout.
      if (gapMs > Math.max(this.#allowanceMs, CLIENT_TIMEOUT_MS))
        this.#violations.push(`no dial for ${seconds(gapMs)}`);
    } catch {
      this.#failures += 1;
      const isForgiven = startedMs < allowanceMs || (this.#changedAt !== changedAt && this.#allowanceMs > 0);
      if (!isForgiven) this.#violations.push(`a dial failed that started ${seconds(startedMs)} after the change`);
    }
  }
}

function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}

export function listAnsweringProxies({ proxies }: Deployment, faults: readonly Fault[]): readonly Host[] {
  return living(proxies).filter((host) => !faults.some(({ silences }) => silences === host));
}

/** Dials with a new client, through the load balancer and through each root proxy that can answer. */
export async function checkDirectDials(deployment: Deployment, faults: readonly Fault[]): Promise<void> {
  for (const { name, address } of [deployment.balancer, ...listAnsweringProxies(deployment, faults)]) {
    const args = ['connect', `echo.berlin:${PORTS.node}`, '--root', `${address}:7200`];
    const result = await deployment.laptop.run(args, 'hello');
    assert.equal(result, '0 hello', `a dial through ${name} ended with: ${result}`);
  }
}

/** Asks each root proxy that can answer. No root proxy may have two claims, and `doctor` must name every fault. */
export async function checkReports(deployment: Deployment, faults: readonly Fault[]): Promise<void> {
  const special = faults.find((fault) => fault.checkReports !== undefined);
  if (special !== undefined) return special.checkReports?.();
  for (const proxy of listAnsweringProxies(deployment, faults)) {
    const claimed = await listClaimedProxies(deployment, proxy);
    assert.equal(new Set(claimed).size, claimed.length, `${proxy.name} reports claims on ${claimed.join(', ')}`);
    const diagnose = async (): Promise<true> => {
      const report = await deployment.laptop.run(['doctor', '--root', `${proxy.address}:7200`]);
      const problems = report.match(/^(?:warn|fail) .*/gim)?.join('\n') ?? '';
      // Without a registry, a root proxy can report only that.
      if (problems.includes(`no registry has responded to ${proxy.name}`)) return true;
      assert.doesNotMatch(problems, /audit log/);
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

/** Waits until the root proxies and the agents agree that each root proxy has exactly one claim. */
export async function checkRecovery(deployment: Deployment): Promise<void> {
  const proxies = living(deployment.proxies);
  const names = proxies.map(({ name }) => name);
  const connected = new RegExp(`connected to ${names.length} of ${names.length} .*\\((\\d) active`);
  const agree = async (): Promise<true> => {
    for (const proxy of proxies) assert.deepEqual(await listClaimedProxies(deployment, proxy), names);
    let claims = 0;
    for (const agent of living(deployment.agents)) {
      const status = await agent.run(['status', '--dir', agent.dir]);
      claims += Number(connected.exec(status)?.[1] ?? assert.fail(status));
    }
    assert.equal(claims, names.length);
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
