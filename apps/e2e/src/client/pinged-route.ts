/** A route with every kind of leg: client, root proxy p1, root proxy p2, agent berlin/a1, and its nodes. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { DelayingRelay } from '@xylem/e2e-kit/delaying-relay';
import { Rig, childEnvironment, xylemCommand } from '@xylem/harness';
import type { Command, RigAgentOptions } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { eventually } from '@xylem/testkit/eventually';

/** Far more than a busy machine adds to a leg. */
export const DELAY_MS = 300;

interface RouteOptions {
  readonly policy?: string;
  /** With 1, only p2 has a tunnel. Otherwise p2 also relays the agent's lanes to p1. */
  readonly tunnelsPerAgent?: number;
  readonly agent?: Partial<RigAgentOptions>;
  /** The program of each root proxy that does not run this checkout. */
  readonly programs?: Readonly<Record<string, Command>>;
}

export async function startPingedRoute(t: TestContext, { policy, tunnelsPerAgent, agent, programs }: RouteOptions) {
  const rig = await Rig.create({ ...(policy && { policy }), registry: { tunnelsPerAgent } });
  t.after(() => rig.close());
  const [client, toP1, toP2, uplink] = [
    await DelayingRelay.start(),
    await DelayingRelay.start(),
    await DelayingRelay.start(),
    await DelayingRelay.start(),
  ];
  await rig.startRegistry();
  const startProxy = async (id: string, peerRelay: DelayingRelay): Promise<string> =>
    (await rig.startProxy(id, (peer) => peerRelay.leadTo(peer), programs?.[id])).addresses.public;
  // The selection for this site's name is p2.
  uplink.target = await startProxy('p2', toP2);
  client.target = await startProxy('p1', toP1);
  const agentService = await rig.startAgent('berlin', 'a1', { root: uplink.address, ...agent });
  await eventually(
    'the claims',
    () => rig.recorder.events(EVENT.claimRecorded, 'berlin/a1')[(tunnelsPerAgent ?? 2) - 1],
  );
  const ping = async (...args: readonly string[]) => {
    const [program, ...before] = xylemCommand();
    const login = ['--root', client.address, '--identity-dir', rig.user.path];
    // A remembered path would lead past the relays.
    rmSync(join(rig.user.path, 'paths.json'), { force: true });
    const env = { ...childEnvironment(), XYLEM_ALLOW_PARTIAL: undefined };
    const child = spawn(program, [...before, 'ping', ...login, ...args], { env });
    const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    return { status: child.exitCode, out, err };
  };
  /** Returns the leg that `xylem ping` blames while these relays add a delay. */
  const findSlowest = async (relays: readonly DelayingRelay[], node = 'echo.berlin'): Promise<string | undefined> => {
    for (const relay of relays) relay.delayMs = DELAY_MS;
    const { status, out, err } = await ping('-c', '1', node);
    for (const relay of relays) relay.delayMs = 0;
    assert.equal(status, 0, `${out}${err}`);
    t.diagnostic(out);
    return /^slowest leg: (.*) \(/m.exec(out)?.[1];
  };
  return { rig, agent: agentService, client, peers: [toP1, toP2], uplink, ping, findSlowest };
}
