/** An answer about the past covers every service, or names the missing ones. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { eventually } from '@xylem/testkit/eventually';
import { living, PORTS, succeed } from './deployment.ts';
import type { Deployment, Host } from './deployment.ts';
import type { Fault } from './faults.ts';
import { listAnsweringProxies, PATIENTLY } from './properties.ts';

export interface Evidence {
  readonly since: string;
  /** A word that only this service has in its audit log. */
  readonly events: ReadonlyMap<Host, string>;
  /** The IDs of recorded sessions. */
  readonly recordings: readonly string[];
}

const RECORDING_ID = /\b\d{8}T\d{6}-\w+/g;

/** Makes a change at each registry, and a connection and a recorded session through each root proxy. */
export async function leaveEvidence({ laptop, registries, proxies }: Deployment): Promise<Evidence> {
  // Recordings are selected by whole seconds.
  const since = `${new Date().toISOString().slice(0, 19)}Z`;
  const events = new Map<Host, string>();
  for (const host of living(registries)) {
    const site = `${host.name}-${randomUUID()}`;
    await host.administer('tokens', 'add', '--site', site);
    events.set(host, site);
  }
  for (const host of living(proxies)) {
    await succeed(laptop, ['connect', `via-${host.name}.berlin:${PORTS.node}`, ...through(host)]);
    await succeed(laptop, [...through(host), 'ssh', '-tt', 'root@shell.berlin']);
    events.set(host, `via-${host.name}`);
  }
  const list = async (): Promise<string[]> =>
    (await laptop.run(['recordings', 'ls', '--since', since])).match(RECORDING_ID) ?? [];
  return { since, events, recordings: await eventually(list, ({ length }) => length === living(proxies).length) };
}

/** A search that succeeds has every event. Without faults, it misses and names only the services that have vanished. */
export async function checkAudit(deployment: Deployment, evidence: Evidence, faults: readonly Fault[]): Promise<void> {
  const services = [...deployment.registries, ...deployment.proxies];
  const vanished = services.filter(({ hasVanished }) => hasVanished);
  for (const proxy of listAnsweringProxies(deployment, faults)) {
    const search = async (): Promise<string> => {
      const args = ['audit', '--require-complete', '--json', '--since', evidence.since, ...through(proxy)];
      const output = await deployment.laptop.run(args);
      const unseen = [...evidence.events].flatMap(([host, event]) => (output.includes(event) ? [] : host));
      const notes = output.match(/xylem: .*/g)?.join('\n') ?? '';
      const named = services.filter((host) => isNamed(host, notes));
      const answer = describe(output.split(' ', 1)[0], named, living(unseen));
      const isTrue = !output.startsWith('0 ') || unseen.length + vanished.length === 0;
      assert.ok(isTrue, `through ${proxy.name}: ${describe('0', named, unseen)}`);
      return `${answer}\n${notes}`;
    };
    const expected = describe(vanished.length === 0 ? '0' : '69', vanished, []);
    await eventually(search, new RegExp(faults.length > 0 ? '' : `^${expected}\n`), {
      ...PATIENTLY,
      retryErrors: false,
    });
  }
}

/** Each session is listed and plays back, or the answer names a root proxy that has vanished. */
export async function checkRecordings({ laptop, proxies }: Deployment, { since, recordings }: Evidence): Promise<void> {
  const assertFound = (output: string, wanted: string): void => {
    const isExplained = proxies.some((host) => host.hasVanished && isNamed(host, output));
    assert.ok(
      (output.startsWith('0 ') && output.includes(wanted)) || isExplained,
      `${wanted} is missing in: ${output}`,
    );
  };
  for (const proxy of living(proxies)) {
    const list = await laptop.run(['recordings', 'ls', '--since', since, ...through(proxy)]);
    for (const id of recordings) {
      assertFound(list, id);
      assertFound(await laptop.run(['recordings', 'play', id, ...through(proxy)]), 'hello from');
    }
  }
}

function through({ address }: Host): readonly string[] {
  return ['--root', `${address}:7200`];
}

function isNamed({ name }: Host, text: string): boolean {
  return new RegExp(`\\b${name}\\b`).test(text);
}

function describe(status: string | undefined, named: readonly Host[], unseen: readonly Host[]): string {
  const list = (hosts: readonly Host[]): string => hosts.map(({ name }) => name).join(', ') || 'none';
  return `status ${status}; named as missing: ${list(named)}; events not found: ${list(unseen)}`;
}
