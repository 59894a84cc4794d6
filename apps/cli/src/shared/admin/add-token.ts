/** Creates a single-use join token, for `xylem tokens add`, `xylem server` and `xylem machines replace`. */
import { AdminService, admin } from '@xylem/wire/admin';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { isName, isProxyName, parseDuration, escapeUnprintable } from '@xylem/base';
import { formatLabels, parseLabels } from '@xylem/policy/labels';
import { readLabelInput } from '@xylem/client/terminal/label-input';
import { outdatedServerError } from '@xylem/client/cluster/status-error';

/** A new join token, with an explanation to show to the administrator. */
export interface AddedToken {
  readonly token: string;
  readonly fingerprint: string;
  readonly expiresAtMs: number;
  readonly explanation: string;
}

/** Removes a token that an older registry created without a requested option, and rejects with a CommandError. */
export async function withdrawToken(
  { channel, deadlineMs }: Registry,
  fingerprint: string,
  action: string,
): Promise<never> {
  await channel.unary(AdminService.removeToken, { fingerprint }, deadlineMs);
  throw outdatedServerError(`no token was created, because the registry cannot ${action}`);
}

interface AddTokenOptions {
  readonly role: string;
  /** The site that an agent joins, or to which a root proxy is bound. */
  readonly leaf?: string;
  readonly name?: string;
  readonly ttl: string;
  readonly source?: readonly string[];
  readonly label?: readonly string[];
  readonly unattendedReturn?: boolean;
}

const ROLES: ReadonlyMap<string, admin.Role> = new Map([
  ['agent', admin.Role.ROLE_AGENT],
  ['proxy', admin.Role.ROLE_PROXY],
]);

/** Validates the options and builds the request. Throws a CommandError if they are invalid. */
export function tokenRequest(options: AddTokenOptions): admin.AddTokenRequest {
  const { role, leaf, name, ttl, source, label, unattendedReturn } = options;
  const usage = (text: string): CommandError => new CommandError(STATUS.usage, text);
  if (role === 'registry') throw usage('a registry needs no token; start it on the shared store');
  const code = ROLES.get(role);
  if (code === undefined) throw usage(`invalid role ${JSON.stringify(role)}; use agent or proxy`);
  if (role === 'agent' && leaf === undefined) throw usage('an agent token requires a site; add --site <name>');
  if (role !== 'agent' && label !== undefined)
    throw usage('--label applies only to agent tokens; omit --label or --role');
  for (const [what, text] of [
    ['--site', leaf],
    ['--name', name],
  ] as const) {
    if (text === undefined || isName(text)) continue;
    throw usage(
      `invalid ${what} ${JSON.stringify(text)}; use 1 to 63 letters, digits or hyphens, starting and ending with a letter or digit`,
    );
  }
  if (role === 'proxy' && name !== undefined && !isProxyName(name)) {
    throw usage(
      `--name ${JSON.stringify(name)} is reserved for the registries; choose another name for the root proxy`,
    );
  }
  const ttlSeconds = Math.ceil(readLifetime(ttl) / 1_000);
  return {
    role: code,
    leaf: leaf ?? '',
    name: name ?? '',
    ttlSeconds,
    ...(unattendedReturn === true && { unattendedReturn }),
    ...(source && { sourceRanges: { ranges: [...source] } }),
    ...(label && { labels: { pairs: formatLabels(readLabelInput(() => parseLabels(label))) } }),
  };
}

export async function addToken({ channel, deadlineMs }: Registry, request: admin.AddTokenRequest): Promise<AddedToken> {
  const made = await channel.unary(AdminService.addToken, request, deadlineMs);
  const withdraw = (action: string): Promise<never> => withdrawToken({ channel, deadlineMs }, made.fingerprint, action);
  if (request.sourceRanges !== undefined && made.sourceRanges === undefined) await withdraw('enforce --source');
  if (request.labels !== undefined && made.labels === undefined) await withdraw('apply --label');
  if (request.unattendedReturn === true && made.unattendedReturn !== true) await withdraw('apply --unattended-return');
  const expiresAtMs = Number(made.expiresAtMs);
  const role = roleName(request.role);
  const holder =
    request.leaf === '' ? `a ${role}` : `${role === 'agent' ? 'an agent' : 'a site proxy'} of site ${request.leaf}`;
  const named = request.name === '' ? '' : ` named ${request.name}`;
  const until = new Date(expiresAtMs).toISOString();
  const explanation = `token ${escapeUnprintable(made.fingerprint)} lets ${holder}${named} join once, until ${until}; ${joinInstruction(request)}\n`;
  return { token: escapeUnprintable(made.token), fingerprint: made.fingerprint, expiresAtMs, explanation };
}

/**
 * Returns instructions for using a new token. They include `--name` if the token is restricted to a name, because
 * `xylem join` otherwise defaults to the host name.
 */
function joinInstruction({ name, leaf }: admin.AddTokenRequest): string {
  const command = name === '' ? 'xylem join' : `xylem join --name ${name}`;
  const alternative = leaf === '' ? ', or save it in the file named by the identity.tokenFile configuration key' : '';
  return `run ${command} on that machine and paste the token${alternative}`;
}

export function roleName(role: admin.Role): string {
  return [...ROLES].find(([, code]) => code === role)?.[0] ?? 'unknown';
}

/** Parses a duration such as `12h` or `1h30m` into milliseconds. Throws a CommandError if it is invalid. */
function readLifetime(text: string): number {
  const ms = parseDuration(text) ?? 0;
  // The request stores the lifetime as a 32-bit number of seconds. The registry enforces its own, lower limit.
  if (ms > 0) return Math.min(ms, 2 ** 31 * 1_000);
  throw new CommandError(
    STATUS.usage,
    `invalid lifetime ${JSON.stringify(text)}; use a duration such as 90d, 12h or 30m`,
  );
}
