import { setTimeout as sleep } from 'node:timers/promises';
import { formatTarget, isUdp } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { Command } from 'commander';
import { fetchNames } from '@xylem/client/cluster/root-proxy-client';
import { completeNodeName } from '@xylem/client/cluster/short-names';
import { Dialler } from '@xylem/client/dial/dialler';
import type { RouteSample } from '@xylem/client/dial/dialler';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { PARTIAL_OPTION, markPartial } from '@xylem/client/terminal/partial';
import { nextSignal } from '@xylem/client/terminal/signals';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { applyFullNames } from '../../shared/options/full-names.ts';
import { formatSample, formatSummary, sumLegs, summarize } from './report.ts';

/** Each probe is a connection without a login. OpenSSH penalizes the agent's address for more than one a second. */
const INTERVAL_MS = 1_000;
const MAX_COUNT = 100_000;
const SSH_PORT = 22;
/** The failures that a later probe might not meet. */
const PASSING: ReadonlySet<number> = new Set([STATUS.unavailable, STATUS.temporary]);

export function addPingCommand(program: Command, terminal: Terminal): void {
  addClientCommand(program, 'ping <node[.site][:port]>', 'time each leg of the route to a node, and name the slowest')
    .option('-c, --count <number>', 'number of probes, one a second', '4')
    .option(...PARTIAL_OPTION)
    .option(...JSON_OPTION)
    .action(async (address: string, flags: JsonFlag & { readonly count: string }, self: Command) => {
      const count = readCount(flags.count);
      const [name = address] = applyFullNames(self, [address]);
      const config = loadClientConfig(connectionFlags(self));
      const target = await findTarget(config, name);
      const dialler = new Dialler(config, (text) => terminal.note(text), { dialsOnce: true });
      const print = (line: string): void => (flags.json === true ? undefined : terminal.out(`${line}\n`));
      const probing = takeSamples(dialler.createPinger(target), count, print);
      const { samples, failures } = await probing.finally(() => dialler.close());
      const summary = summarize(samples);
      const counts = { sent: samples.length + failures.length, answered: samples.length };
      if (flags.json === true) {
        const totalled = samples.map((sample) => ({ ...sample, totalMs: sumLegs(sample) }));
        terminal.out(
          formatJsonOutput({ target: formatTarget(target), ...counts, ...summary, samples: totalled, failures }),
        );
      }
      print(`\n${formatTarget(target)}: ${counts.answered} of ${counts.sent} probes answered`);
      for (const line of formatSummary(summary)) print(line);
      if (samples.every((sample) => sample.legs.at(-1)?.roundTripMs === undefined))
        markPartial('the leg to the node was not measured');
    });
}

function readCount(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= MAX_COUNT) return Number(text);
  throw new CommandError(STATUS.usage, `invalid --count ${JSON.stringify(text)}: use a number from 1 to ${MAX_COUNT}`);
}

/** Completes the site and the port. Every port leads to the same host, so the default is SSH's or else the lowest. */
async function findTarget(config: ClientConfig, text: string): Promise<Target> {
  const [host = '', ...port] = text.split(':');
  const target = readTarget([await completeNodeName(config, host), ...port].join(':'));
  const name = `${target.node}.${target.leaf}`;
  const offered = target.port === 0 ? ((await fetchNames(config)).ports.get(name) ?? []) : [target.port];
  const tcp = offered.filter((each) => !isUdp(each));
  // The dial explains why a node is not listed.
  if (offered.length === 0) return target;
  if (tcp.length > 0) return { ...target, port: tcp.includes(SSH_PORT) ? SSH_PORT : Math.min(...tcp) };
  throw new CommandError(STATUS.usage, `UDP has no handshake to time; ping a TCP port of site ${target.leaf} instead`);
}

/** Probes until the count is reached or a signal arrives. Rejects if the first probe fails, or access is refused. */
async function takeSamples(
  ping: () => Promise<RouteSample>,
  count: number,
  print: (line: string) => void,
): Promise<{ readonly samples: readonly RouteSample[]; readonly failures: readonly string[] }> {
  const samples = [await ping()];
  const failures: string[] = [];
  for (const sample of samples) print(`1: ${formatSample(sample)}`);
  const done = new AbortController();
  const interrupted = nextSignal(done.signal).then(() => undefined);
  try {
    for (let number = 2; number <= count; number += 1) {
      if ((await Promise.race([sleep(INTERVAL_MS, true, { signal: done.signal }), interrupted])) !== true) break;
      const result = await Promise.race([ping().catch(keepPassingFailure), interrupted]);
      if (result === undefined) break;
      if (typeof result === 'string') failures.push(result);
      else samples.push(result);
      print(`${number}: ${typeof result === 'string' ? result : formatSample(result)}`);
    }
  } finally {
    done.abort();
  }
  return { samples, failures };
}

function keepPassingFailure(error: unknown): string {
  if (error instanceof CommandError && PASSING.has(error.status)) return error.message;
  throw error;
}
