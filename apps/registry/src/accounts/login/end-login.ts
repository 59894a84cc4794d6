import type { AuditLog } from '@xylem/audit';
import { decodeRevocation, loginRevocationName, putRevocation, revocationKey } from '@xylem/pki';
import { findLoginEndMs } from './login-records.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { LoginService } from './logins.ts';
import { runAudited } from '../../store/audited-change.ts';

export interface LogoutServices {
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  readonly logins: Pick<LoginService, 'loginStore' | 'listLogins'>;
}

/** Revokes the certificate and the access token of one login, and its sign-ins to apps. */
export async function endLogin(
  { store, audit, logins: { loginStore } }: LogoutServices,
  name: string,
  issuedAtMs: number,
  expiresAtMs: number,
  address: string,
): Promise<void> {
  const listed = await loginStore.find(name, issuedAtMs);
  const notAfterMs = findLoginEndMs({ ...listed, notAfterMs: expiresAtMs });
  const user = `user/${name}`;
  const login = loginRevocationName(user, issuedAtMs);
  // A repeated logout must not shorten the revocation, which may cover sign-ins to apps.
  const earlier = listed === undefined ? (await store.read(revocationKey(login), decodeRevocation)).record : undefined;
  if ((earlier?.untilMs ?? 0) > notAfterMs) return;
  const revocation = { identity: login, beforeMs: issuedAtMs + 1, reason: 'logged out' };
  const put = putRevocation(revocation, Date.now(), notAfterMs);
  const details = { address, issuedAtMs, notAfterMs };
  const line = { kind: 'user.logout', actor: user, subject: user, details } as const;
  await runAudited(audit, line, () =>
    store.commit({ compares: [], steps: [put, loginStore.removal(name, issuedAtMs)] }),
  );
}

/** Ends a login that is listed for the user, and resolves with whether there was one. */
export async function endListedLogin(
  services: LogoutServices,
  user: string,
  issuedAtMs: number,
  address: string,
): Promise<boolean> {
  const login = (await services.logins.listLogins(user)).find((each) => each.issuedAtMs === issuedAtMs);
  if (login !== undefined) await endLogin(services, user, issuedAtMs, login.notAfterMs, address);
  return login !== undefined;
}
