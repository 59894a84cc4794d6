/** Obtains SSH certificates and CA keys from a registry, and explains a refusal. */
import { join } from 'node:path';
import { escapeUnprintable } from '@xylem/base';
import { requestSshCertificate, readDelegation } from '@xylem/api';
import { hasIdentity, makePrivateDirectory, readIdentityMetadata } from '@xylem/pki';
import type { SshCertificateResponse } from '@xylem/api';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { toRegistryRequestError } from '@xylem/client/cluster/registry-error';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { ApprovalRequiredError } from '@xylem/client/access/request-offer';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { readCachedSshLogin, writeCachedSshLogin } from './certificate-file.ts';
import type { CachedSshLogin } from './certificate-file.ts';
import { displayName, linkKey, normalizeTarget, sshFilePath } from './node-files.ts';

/** A certificate with less remaining validity than this is renewed before use. */
const FRESH_MS = 90_000;

/** Returns the time from which `sshLogin` asks for a new certificate. */
export function renewalTimeMs({ notAfterMs }: CachedSshLogin): number {
  return notAfterMs - FRESH_MS;
}

/**
 * Returns the user's SSH logins for a node, and caches the certificate in a file. Returns undefined if no registry can
 * issue one, in which case the server may still accept the user's own key. Rejects with a CommandError if access is
 * denied or the login has expired.
 */
export async function sshLogin(
  config: Pick<ClientConfig, 'identityDir'>,
  target: string,
  note: (text: string) => void,
  wanted?: string,
): Promise<CachedSshLogin | undefined> {
  const { identityDir } = config;
  // With an external CA, the registry does not issue SSH certificates.
  if (!hasIdentity(identityDir)) return undefined;
  const issuedAtMs = readIdentityMetadata(identityDir)?.issuedAtMs ?? 0;
  const cached = readCachedSshLogin(identityDir, target);
  const reuse = (login: CachedSshLogin): CachedSshLogin => {
    if (login.portBound !== undefined) writeCachedSshLogin(identityDir, target, login, wanted);
    return login;
  };
  const isOurs = cached?.issuedAtMs === issuedAtMs;
  // The requested login may have been granted after the certificate was issued, for example by an access request.
  const hasLogin = wanted === undefined || cached?.logins.includes(wanted) === true;
  if (isOurs && hasLogin && renewalTimeMs(cached) > Date.now()) return reuse(cached);
  let answer: SshCertificateResponse;
  try {
    answer = await requestSshCertificate(identityDir, target, proxyTo);
  } catch (error) {
    const problem = toRegistryRequestError(error);
    if (!(problem instanceof CommandError) || problem.status !== STATUS.unavailable) throw problem;
    if (isOurs && cached.notAfterMs > Date.now()) return reuse(cached);
    note(`xylem: ${problem.message}; falling back to your own SSH keys\n`);
    return undefined;
  }
  const { certificate, logins, notAfterMs, denial, portBound, requestable } = answer;
  if (requestable !== undefined) {
    // Ask about this specific account, because it may need a different rule than the first rule that the user can
    // request.
    const own = wanted === undefined ? undefined : (await askForAccount(identityDir, target, wanted))?.requestable;
    if (own === undefined || own.rule === requestable.rule) throw new ApprovalRequiredError(target, requestable);
    throw new ApprovalRequiredError(target, own, `${target} as ${escapeUnprintable(wanted ?? '')}`);
  }
  if (certificate === '') throw new CommandError(STATUS.denied, denial);
  const issued = { issuedAtMs, notAfterMs, logins, certificate, portBound };
  makePrivateDirectory(join(identityDir, 'ssh'));
  linkKey(identityDir, sshFilePath(config, target));
  writeCachedSshLogin(identityDir, target, issued, wanted);
  return issued;
}

/** Requests one account explicitly, so that the registry audits the denial. */
function askForAccount(
  identityDir: string,
  target: string,
  account: string,
): Promise<SshCertificateResponse | undefined> {
  return requestSshCertificate(identityDir, `${account}@${target}`, proxyTo).catch(() => undefined);
}

export async function assertLoginAllowed(
  config: ClientConfig,
  { logins }: CachedSshLogin,
  target: string,
  user: string,
): Promise<void> {
  if (logins.includes(user)) return;
  if (readDelegation(config.identityDir) !== undefined)
    throw new CommandError(
      STATUS.denied,
      `this delegated login may log in to ${displayName(target)} only as ${logins.join(', ')}`,
    );
  const detail = `the policy lets you log in to ${displayName(target)} as ${logins.join(', ')}, not as ${escapeUnprintable(user)}`;
  const { requestable } = (await askForAccount(config.identityDir, target, user)) ?? {};
  if (requestable !== undefined) throw new ApprovalRequiredError(target, requestable, `${detail}, which`);
  const remedy = 'an administrator can add that account to the logins of a rule (xylem policy)';
  throw new CommandError(STATUS.denied, `${detail}; ${remedy}`);
}

/**
 * If the certificate that ssh has loaded does not cover the account, prints why. This is not an error, because the
 * user's own key may still work.
 */
export async function explainUncertifiedLogin(
  config: ClientConfig,
  target: string,
  account: string,
  note: (text: string) => void,
): Promise<void> {
  if (readCachedSshLogin(config.identityDir, target)?.logins.includes(account) !== false) return;
  try {
    const login = await sshLogin(config, target, note, account);
    if (login === undefined) return;
    await assertLoginAllowed(config, login, target, account);
    note(`xylem: your certificate has just been renewed to include ${escapeUnprintable(account)}; connect again\n`);
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    note(`xylem: ${error.message}\n`);
  }
}

/**
 * Fetches the SSH CA public keys that a node's SSH server must trust. If the target has a port, that port's CA keys are
 * included.
 */
export async function fetchSshAuthorities(config: ClientConfig, target: string): Promise<readonly string[]> {
  try {
    const { authorities, portAuthorities = [] } = await requestSshCertificate(
      config.identityDir,
      normalizeTarget(target),
      proxyTo,
    );
    return readTarget(target).port === 0 ? authorities : [...authorities, ...portAuthorities];
  } catch (error) {
    throw toRegistryRequestError(error);
  }
}
