import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { appendFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { childEnvironment, Rig, USER } from '@xylem/harness';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { retryUntilReady, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';
import { userCommand } from './sealing.ts';

const TABLE = 'SSH with and without recording';
const MIB = 1_048_576;
const COMMANDS_PER_ROUND = 10;
const NODES = ['unrecorded', 'recorded'];
const POLICY = `rules:
  - { name: work, allow: [${USER}], sites: [berlin], nodes: ['*'], logins: [${userInfo().username}] }
  - { name: recorded, record: [everyone], sites: [berlin], nodes: [recorded], channels: [terminal, command, files] }
`;

type RunXylem = (...args: readonly string[]) => Promise<string>;

/** Measures `xylem ssh` and `xylem scp` to one SSH server under two node names, one of which is recorded. */
export async function benchRecordedSsh({ options, report }: BenchRun): Promise<void> {
  report.version('xylem', xylemVersion());
  const [rig, sshd] = await Promise.all([Rig.create({ policy: POLICY }), startSshd({ hasSecondPort: true })]);
  try {
    const xylem = await startSite(rig, sshd);
    const [source, copy] = [join(rig.directory, 'source'), join(rig.directory, 'copy')];
    for (let mib = 0; mib < options.mib; mib += 1) appendFileSync(source, randomBytes(MIB));
    const measureCopy = async (from: string, to: string): Promise<number> => {
      const ms = await measure(() => xylem('scp', from, to));
      if (statSync(copy).size !== options.mib * MIB) throw new Error('the copy is incomplete');
      rmSync(copy);
      return (options.mib * MIB) / ms / 1_000;
    };
    await delay(options.restMs);
    for (let round = 0; round < options.rounds; round += 1) {
      for (const node of NODES) {
        const host = `${node}.berlin`;
        for (let count = 0; count < COMMANDS_PER_ROUND; count += 1)
          report.record(TABLE, 'ms, xylem ssh node true', node, await measure(() => xylem('ssh', host, 'true')));
        report.record(TABLE, 'MB/s, xylem scp to the node', node, await measureCopy(source, `${host}:${copy}`));
        report.record(TABLE, 'MB/s, xylem scp from the node', node, await measureCopy(`${host}:${source}`, copy));
      }
    }
  } finally {
    await Promise.all([rig.close(), sshd.dispose()]);
  }
  report.about(
    `Medians of ${options.rounds} rounds, each with ${COMMANDS_PER_ROUND} commands and a file of ${options.mib} MiB in each direction.`,
    'Each figure includes the start of the CLI and the SSH login. Both columns are the same OpenSSH server.',
  );
}

/** Resolves when the user can log in to both nodes. */
async function startSite(rig: Rig, sshd: SshdProcess): Promise<RunXylem> {
  await rig.startRegistry();
  const root = (await rig.startProxy('p1')).addresses.public;
  const nodes = NODES.map((name) => ({
    name,
    ports: [{ port: 22, address: name === 'recorded' ? sshd.secondAddress : sshd.address }],
  }));
  const agent = await rig.startAgent('berlin', 'a1', { root, config: { nodes } });
  const xylem: RunXylem = async (...words) => {
    const [program, ...args] = userCommand(rig, root, ...words);
    return (await promisify(execFile)(program, args, { env: childEnvironment() })).stdout;
  };
  const authorities = await Promise.all(NODES.map((node) => xylem('ssh-authority', `${node}.berlin`)));
  writeFileSync(join(sshd.directory, 'authorities'), authorities.join(''));
  for (const node of NODES) await retryUntilReady([agent], () => xylem('ssh', `${node}.berlin`, 'true'));
  return xylem;
}

async function measure(work: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now();
  await work();
  return performance.now() - startedAt;
}
