/** `xylem policy check`. */
import { describeCheckedLogins } from '@xylem/audit/access-report';
import { escapeUnprintable, foldCase, formatPort, isName, parseTargetOrApp } from '@xylem/base';
import { parseLabels } from '@xylem/policy/labels';
import { AdminService } from '@xylem/wire/admin';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { outdatedServerError } from '@xylem/client/cluster/status-error';
import { fetchAgents } from '../../shared/admin/admin-lists.ts';

export interface CheckPolicyOptions {
  readonly user: string;
  /**
   * The target, as `[account@]node[.site][:port]`. The port defaults to 22, or to the database's port if the node is a
   * database. It may also be an app's host name or URL.
   */
  readonly target: string;
  readonly groups: readonly string[];
  readonly json: boolean;
}

/** What `xylem policy check` prints, and whether the dial is allowed. */
export interface PolicyCheckResult {
  readonly text: string;
  readonly allowed: boolean;
  readonly unknownTarget: string | undefined;
}

const DEFAULT_PORT = 22;

export async function checkPolicy(registry: Registry, options: CheckPolicyOptions): Promise<PolicyCheckResult> {
  const app = /^https?:\/\/([^/:]+)/i.exec(options.target)?.[1]?.toLowerCase();
  const [, account, host = '', rest = ''] = /^(?:(.+)@)?([^:]*)(.*)$/s.exec(app ?? options.target) ?? [];
  const parsed = parseTargetOrApp((await completeHost(registry, host)) + rest);
  if (!parsed.ok) throw new CommandError(STATUS.usage, parsed.problem);
  const { node, leaf } = parsed.target;
  const port = parsed.target.port === 0 ? DEFAULT_PORT : parsed.target.port;
  const { user, groups, json } = options;
  const request = { user, leaf, node, port, groups: [...groups], isDefaultPort: parsed.target.port === 0 };
  const answer = await registry.channel.unary(
    AdminService.checkPolicy,
    { ...request, login: account, app },
    registry.deadlineMs,
  );
  const ignoresAccount = account !== undefined && answer.allowed && !answer.logins.includes(account);
  if (account !== undefined && answer.database !== undefined)
    throw new CommandError(STATUS.usage, `${node}.${leaf} is a database; omit the account to list the user's roles`);
  if (ignoresAccount || (app !== undefined && answer.app === undefined))
    throw outdatedServerError(`cannot check ${options.target}`);
  const { allowed, reason, rule, logins, mfaMaxAgeSeconds, expiresAt, unknownTarget } = answer;
  const ends = logins.map((login, index) => [login, answer.loginExpiries[index]] as const).filter(([, end]) => end);
  const version = Number(answer.version);
  if (json) {
    return {
      allowed,
      unknownTarget,
      text: formatJsonOutput({
        user,
        login: account,
        node,
        leaf,
        port: formatPort(answer.database?.port ?? port),
        app: answer.app,
        allowed,
        rule,
        reason,
        logins,
        databaseRoles: answer.database?.roles.map((each) => ({
          role: each.role,
          database: each.database,
          expiresAt: each.expiresAt,
        })),
        expiresAt,
        loginExpiries: ends.length === 0 ? undefined : Object.fromEntries(ends),
        mfaMaxAgeSeconds,
        labels: answer.labels && parseLabels(answer.labels.pairs),
        version,
      }),
    };
  }
  const state = allowed ? 'allowed' : 'denied';
  const names = logins.length > 0 ? `; SSH logins: ${escapeUnprintable(describeCheckedLogins(answer))}` : '';
  return {
    allowed,
    unknownTarget,
    text: `${state}: ${escapeUnprintable(reason)}${names} (policy version ${version})\n`,
  };
}

/** Adds the site to a node's name, if only one site has such a node. */
async function completeHost(registry: Registry, host: string): Promise<string> {
  const name = foldCase(host);
  if (!isName(name)) return host;
  const offering = (await fetchAgents(registry)).filter(({ nodes }) => nodes.some((node) => node.name === name));
  const [only, other] = new Set(offering.map(({ leaf }) => `${name}.${leaf}`));
  if (only !== undefined && other === undefined) return only;
  const problem = only === undefined ? `no site is known to have a node ${name}` : `the node name ${name} is ambiguous`;
  throw new CommandError(
    STATUS.usage,
    escapeUnprintable(`${problem}; add its site, as in ${only ?? `${name}.berlin`}`),
  );
}
