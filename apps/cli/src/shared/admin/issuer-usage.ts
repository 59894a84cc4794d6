/** Finds the apps whose OpenID issuer is at one of the deployment's addresses. */
import { escapeUnprintable } from '@xylem/base';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';

export interface IssuerUser {
  readonly host: string;
  readonly issuer: string;
  /** The issuer's address, as host:port. */
  readonly address: string;
}

export async function fetchIssuerUsers({ channel, deadlineMs }: Registry): Promise<readonly IssuerUser[]> {
  const pages = await fetchAllPages((page) => channel.unary(AdminService.listApps, page, deadlineMs));
  return pages
    .flatMap(({ apps }) => apps)
    .flatMap(({ host, openidClient }) => {
      const url = URL.parse(openidClient?.issuer ?? '');
      return url === null ? [] : { host, issuer: url.href, address: `${url.hostname}:${url.port || 443}` };
    });
}

/** Throws a CommandError that lists the apps that depend on `what`, if there are any. */
export function refuseIfIssuer(what: string, users: readonly IssuerUser[]): void {
  if (users.length === 0) return;
  const list = users.map(({ host, issuer }) => `  ${escapeUnprintable(`${host}: uses the issuer ${issuer}`)}\n`);
  const remedy =
    'nothing was changed; give each app the new issuer and sign in to it once, or add --force; an app that stores the issuer with each account then no longer recognizes its users';
  throw new CommandError(STATUS.failed, `OpenID sign-in to these apps still needs ${what}:\n${list.join('')}${remedy}`);
}
