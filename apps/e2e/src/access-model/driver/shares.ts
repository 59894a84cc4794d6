/** Runs `xylem share` for the web server on loopback, and tries to reach what it offers. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { EnrolmentError, sendPublishRequest } from '@xylem/api';
import { StatusError } from '@xylem/grpc';
import { SHARE_NODE } from '@xylem/policy';
import { AdminService, admin } from '@xylem/wire/admin';
import * as z from 'zod';
import { userNameOf } from '../oracle/state.ts';
import type { State } from '../oracle/state.ts';
import { LOCAL_HOST, NEW_ADDRESS, OWN_HOST, SAME_ADDRESS } from '../oracle/steps.ts';
import type { Actions, Attempt, Checks } from '../oracle/steps.ts';
import { ALLOWED, Refusal, awaitGreeting, refused } from './channel.ts';
import type { Observation } from './channel.ts';
import type { ModelDeployment, ShareRun } from './deployment.ts';
import { visitHost } from './paths/web.ts';

const started = z.object({ host: z.string(), key: z.string().optional() });
const NOT_ALLOWED = 77;
/** The web server greets only in a response. */
const REQUEST = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n';

function findRun({ shares }: ModelDeployment, owner = ''): ShareRun {
  const run = shares.get(owner);
  if (run === undefined) throw new Error(`${owner} has never shared`);
  return run;
}

export async function startShare(deployment: ModelDeployment, action: Actions['startShare']): Promise<string> {
  const { programs, people, nodes, shares } = deployment;
  const { directory, flags, listeners } = people.session(action.login);
  const options = [
    ...(action.to ?? []).flatMap((subject) => ['--to', subject.includes(':') ? subject : `user:${subject}`]),
    ...(action.key === undefined ? [] : [action.key === 'new' ? '--new-key' : '--key']),
    ...(action.isPublic ? ['--public'] : []),
  ];
  const port = nodes.realPort('http');
  const program = programs.start(programs.xylem, ['share', String(port), ...options, '--json', ...flags]);
  const [line] = (await program.transcript.find(/^\{.*"started".*\}\n/m)) ?? [];
  if (line === undefined) {
    const why = program.transcript.ending;
    throw (await program.exited) === NOT_ALLOWED ? new Refusal(why) : new Error(why);
  }
  const { host, key } = started.parse(JSON.parse(line));
  const earlier = shares.get(userNameOf(action.login));
  const saved = earlier?.directory === directory ? earlier.keys : [];
  const keys = key !== undefined && (action.key === 'new' || saved.length === 0) ? [key, ...saved] : saved;
  shares.set(userNameOf(action.login), { program, host, directory, keys });
  listeners.set('share', { program, port });
  if (earlier?.host !== host) return NEW_ADDRESS;
  // The run that this one replaces must be told, and exit.
  await earlier.program.transcript.awaitEnd();
  return SAME_ADDRESS;
}

export async function endShare(deployment: ModelDeployment, { owner, by }: Actions['endShare']): Promise<void> {
  const { programs, people, registry } = deployment;
  const { program, host } = findRun(deployment, owner);
  if (by === 'ctrl-c') return program.interrupt();
  const flags = by === 'admin-dir' ? registry.adminFlags : people.session(by).flags;
  const removal = programs.start(programs.xylem, ['share', 'rm', host, ...flags]);
  await removal.transcript.awaitEnd();
  if ((await removal.exited) !== 0) throw new Refusal(removal.transcript.ending);
}

/** The command must run for exactly as long as its share does. */
export function findShareLeftovers(deployment: ModelDeployment, { shares }: State): readonly string[] {
  return [...shares].flatMap(([owner, { isRunning }]) => {
    const { ending } = findRun(deployment, owner).program.transcript;
    return isRunning === (ending === undefined) ? [] : `the share command of ${owner}: ${ending ?? 'still running'}`;
  });
}

export async function visitShare(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const { people, nodes, root } = deployment;
  const { host, keys } = findRun(deployment, attempt.owner);
  const seen = await visitHost(deployment, {
    host: `${attempt.isRespelled ? `${host.toUpperCase()}.` : host}:${root.split(':')[1]}`,
    isAtServer: true,
    isKept: attempt.keep !== undefined,
    ...(attempt.open === 'share-key' && { authorization: `Xylem-Key: ${keys[attempt.withOldSecret ? 1 : 0]}` }),
    ...(attempt.open === 'share' && {
      authorization: `Proxy-Authorization: Bearer ${people.session(attempt.as ?? '').token}`,
    }),
  });
  if (seen.kind !== 'allowed') return seen;
  const [local, own] = [`localhost:${nodes.realPort('http')}`, `${host}:${root.split(':')[1]}`];
  return { ...seen, detail: seen.detail?.replace(own, OWN_HOST).replace(local, LOCAL_HOST) };
}

/** No command shows a share's site, but the audit log does after a visit. */
function findSite(deployment: ModelDeployment, owner: string): string {
  const { host } = findRun(deployment, owner);
  const lines = readFileSync(join(deployment.directory, 'proxy.audit'), 'utf8').split('\n');
  const visit = lines.findLast((line) => line.includes('dial.allowed') && line.includes(host));
  const [site] = /xylem-share-[a-z\d-]+/.exec(visit ?? '') ?? [];
  if (site === undefined) throw new Error(`the audit log has no visit to ${host}`);
  return site;
}

/** Uses a share's site like any other site. An app or a publication that is accepted counts as allowed. */
export async function useShareSite(
  deployment: ModelDeployment,
  { login, owner, via, service }: Checks['shareSite'],
): Promise<Observation> {
  const { programs, people, nodes, registry, places } = deployment;
  const { directory, token, flags } = people.session(login);
  const target = `${SHARE_NODE}.${findSite(deployment, owner)}:${nodes.realPort(service ?? 'http')}`;
  if (via === 'http-connect') return deployment.connectThroughProxy(target, token, REQUEST);
  if (via === 'connect') {
    const program = programs.start(programs.xylem, ['connect', target, ...flags]);
    program.write(REQUEST);
    return awaitGreeting(program);
  }
  try {
    if (via === 'publication') await sendPublishRequest(directory, { at: places['published-tcp'], to: target });
    else
      await registry.call(AdminService.putApp, admin.PutAppRequest.fromPartial({ host: 'a.test', upstream: target }));
    return ALLOWED;
  } catch (error) {
    if (error instanceof StatusError || (error instanceof EnrolmentError && error.final)) return refused(error.message);
    throw error;
  }
}
