import { escapeUnprintable } from '@xylem/base';
import { VERSION } from '@xylem/service/version';
import { formatApproximateDuration } from '@xylem/status';
import { backgroundFile } from '@xylem/client/background/control';
import type { BackgroundState } from '../background/lifecycle.ts';
import { formatDueRemedy } from '../background/status.ts';
import type { ProfileStatus } from '../background/status.ts';
import { listRefusedProfiles } from '../login/refused-profiles.ts';

/** Messages older than this are omitted from the text output. They remain in the log and in the JSON output. */
const RECENT_MS = 3_600_000;

/** Returns the background client's section of `xylem status`, which is empty if it was not started. */
export async function describeBackground(background: BackgroundState): Promise<string> {
  if (background.state === 'stopped') return '';
  if (background.state !== 'running') {
    const problem = background.state === 'crashed' ? 'ended unexpectedly' : 'does not respond';
    return `background client: ${problem} (log: ${backgroundFile('log')}); to restart it, run: xylem up\n`;
  }
  const { pid, version, startedAt, names, profiles, log } = background;
  const age = (time: string): string => formatApproximateDuration(Date.now() - Date.parse(time));
  const messages = background.messages.filter(({ time }) => Date.now() - Date.parse(time) < RECENT_MS);
  const refused = await listRefusedProfiles();
  const lines = [
    `background client: running for ${age(startedAt)} (process ${pid})`,
    ...(version === VERSION ? [] : [`it is version ${version}; to use ${VERSION}, run xylem down and then xylem up`]),
    `names: ${names.detail}`,
    ...profiles.flatMap((profile) => formatProfile(profile, names.state === 'active', refused.includes(profile.name))),
    ...(messages.length === 0 ? [] : [`recent messages (log: ${log}):`]),
    ...messages.map(({ time, text }) => `  ${age(time)} ago, ${text}`),
  ];
  return lines.map((line) => `${escapeUnprintable(line)}\n`).join('');
}

function formatProfile(profile: ProfileStatus, hasNames: boolean, isRefused: boolean): readonly string[] {
  const { name, suffix, connections, due, listeners } = profile;
  return [
    `profile ${name}: ${formatLogin(profile, isRefused)}, ${connections} open connection${connections === 1 ? '' : 's'}`,
    ...(profile.problem === undefined ? [] : [`  ${profile.problem}`]),
    ...due.map((each) => `  ${each.reason} (${each.waitingConnections} waiting); ${formatDueRemedy(each)}`),
    ...(hasNames ? [`  nodes are at NODE.SITE.${suffix}`] : []),
    ...listeners.map(({ target, address, problem }) =>
      problem === undefined ? `  ${target} is at ${address}` : `  ${target} is not forwarded: ${problem}`,
    ),
  ];
}

function formatLogin({ user, loginExpiresAt }: ProfileStatus, isRefused: boolean): string {
  if (loginExpiresAt === undefined) return 'not logged in';
  if (isRefused) return `the login of ${user} was refused`;
  const leftMs = Date.parse(loginExpiresAt) - Date.now();
  return leftMs > 0
    ? `logged in as ${user} for ${formatApproximateDuration(leftMs)}`
    : `the login of ${user} has expired`;
}
