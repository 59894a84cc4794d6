/** What `xylem server` checks before it restarts a service. Each function returns problems with their remedies. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { createServer } from 'node:net';
import { dirname, resolve } from 'node:path';
import { createSecureContext } from 'node:tls';
import { errorCode, errorMessage } from '@xylem/base';
import { findAccountIds, nameServerAccounts } from '@xylem/client/host/server-unit';
import { BEHIND_WEB_SERVER } from '@xylem/client/host/service-directory';
import { hasUnit, readUnitProperty } from '@xylem/client/host/systemd';
import type { Note } from '@xylem/client/terminal/terminal';
import { readHostPort } from '@xylem/net';
import { readSecret } from '@xylem/pki';
import type { ServerFiles } from '../../shared/server-files/files.ts';
import type { ServerSettings } from '../../shared/server-files/settings.ts';

const INPUT_KEY = /(?:(?<!token)File|\.(?:ca|cert|key)|^policy\.file)$/;
const SECRET_KEY = /(?:url|secret|passphrase|key)File$/i;
const OUTPUT_KEY = /^(?:backup\.dir|recordings\.dir|audit\.file)$/;
/** Paths that systemd's ProtectHome= and PrivateTmp= hide from the service. */
const HIDDEN = /^\/(?:home|root|run\/user|tmp|var\/tmp)\//;
const MAX_SECRET_BYTES = 65_536;
const TOOL_TIMEOUT_MS = 30_000;
const TCP_LISTEN = '0A';

/** Returns the listen addresses without which the server does not start. */
export function listRequiredListeners({ registry, proxy }: ServerSettings): readonly string[] {
  const sections = [registry, registry.enrol, registry.ops, proxy, proxy.peer, proxy.ops, proxy.http];
  return [...sections.map(({ listen }) => listen), proxy.http.redirect].filter((each) => each !== undefined);
}

/** Checks that each address can be bound. Skips ports on which this directory's service is already listening. */
export async function checkListeners(addresses: readonly string[], directory: string): Promise<readonly string[]> {
  const own = hasUnit(directory) ? await listOwnPorts(directory) : [];
  const problems: string[] = [];
  for (const address of new Set(addresses)) {
    const { host, port } = readHostPort(address);
    if (own.includes(port)) continue;
    const error = await new Promise<Error | undefined>((done) => {
      const server = createServer().once('error', done);
      server.listen(port, host === '::' ? undefined : host, () => server.close(done));
    });
    const remedy =
      port === 443 && errorCode(error) === 'EADDRINUSE' ? BEHIND_WEB_SERVER : 'choose another address or port';
    if (error !== undefined) problems.push(`cannot listen on ${address} (${error.message}); ${remedy}`);
  }
  return problems;
}

async function listOwnPorts(directory: string): Promise<readonly number[]> {
  const uids = [
    Number(await readUnitProperty(directory, 'UID')),
    ...findAccountIds(nameServerAccounts(directory).proxy, '-u'),
  ];
  const rows = ['/proc/net/tcp', '/proc/net/tcp6']
    .filter(existsSync)
    .flatMap((file) => readFileSync(file, 'utf8').split('\n'));
  return rows.flatMap((row) => {
    const [, local = '', , state, , , , uid] = row.trim().split(/\s+/);
    return state === TCP_LISTEN && uids.includes(Number(uid)) ? Number.parseInt(local.slice(-4), 16) : [];
  });
}

/**
 * Checks that each configured file is accessible to the account that will use it. Permissions inside the service's own
 * directory are not checked, because the service gets ownership of those files when it starts.
 */
export async function checkFiles(
  settings: ServerSettings,
  files: ServerFiles,
  hasTwoAccounts: boolean,
  note: Note,
): Promise<readonly string[]> {
  const { directory } = files;
  const hasDropIns = (await readUnitProperty(directory, 'DropInPaths')) !== '';
  const problems: string[] = [];
  for (const role of ['registry', 'proxy'] as const) {
    const account = hasTwoAccounts ? nameServerAccounts(directory)[role] : undefined;
    const home = hasTwoAccounts && role === 'proxy' ? files.proxyIdentity : directory;
    const isDenied = await createAccessTest(directory, account);
    for (const [key, value] of listStrings(settings[role])) {
      const path = resolve(directory, value);
      if ((!INPUT_KEY.test(key) && !OUTPUT_KEY.test(key)) || path === files.proxyAudit) continue;
      const isOwn = `${resolveLinks(path)}/`.startsWith(`${resolveLinks(home)}/`);
      const subject = `${key} in ${files[role]}: ${account ?? 'the service'}`;
      if (OUTPUT_KEY.test(key)) {
        if (!isOwn && (!hasDropIns || isDenied('-w', findExisting(path))))
          note(
            `warning: ${subject} cannot write ${path}; use a path in ${home}, or grant write permission and add the path to ReadWritePaths= in a systemd drop-in\n`,
          );
      } else if (!isOwn && !hasDropIns && HIDDEN.test(resolveLinks(path)))
        problems.push(`${subject} cannot see ${path} in its sandbox; move the file into ${home} and correct the path`);
      else if (!existsSync(path) || (!isOwn && isDenied('-r', path)))
        problems.push(`${subject} cannot read ${path}; move the file into ${home} and correct the path`);
      else if (SECRET_KEY.test(key))
        problems.push(...(await checkSecret(key, path, hasTwoAccounts && dirname(path) === directory)));
    }
  }
  return problems.length > 0 ? problems : checkWebCertificate(settings, directory);
}

/**
 * Returns a function that reports whether the service's account is denied access to a path. A stopped service's dynamic
 * user has no ID, so `nobody` is tested instead. Without `setpriv`, the function always returns false.
 */
async function createAccessTest(
  directory: string,
  account: string | undefined,
): Promise<(access: '-r' | '-w', path: string) => boolean> {
  const user = account ?? (Number(await readUnitProperty(directory, 'UID')) || 'nobody');
  const added = (await readUnitProperty(directory, 'SupplementaryGroups')).split(' ').filter(Boolean);
  const groups = [...findAccountIds(account ?? 'nobody', '-G'), ...added];
  const identity = [`--reuid=${user}`, `--regid=${groups[0]}`, `--groups=${groups.join()}`];
  return (access, path) => {
    const { status, stderr } = spawnSync('setpriv', [...identity, 'test', access, path], { timeout: TOOL_TIMEOUT_MS });
    return status === 1 && stderr.length === 0;
  };
}

/**
 * Validates a secret file in advance, because the registry reads some secrets lazily and would start with an unusable
 * one.
 */
async function checkSecret(key: string, path: string, becomesPrivate: boolean): Promise<readonly string[]> {
  const { uid, mode } = statSync(path);
  // The registry corrects the mode of a file in its own directory when it starts.
  if (becomesPrivate && (mode & 0o077) !== 0) return [];
  // Skip a root-owned, group-readable file. `readSecret` accepts it in the service, but would reject it here, as root.
  if (uid === 0 && (mode & 0o077) === 0o040) return [];
  return readSecret(path, 'secret', undefined, MAX_SECRET_BYTES).then(
    () => [],
    (error: unknown) => [`${key}: ${errorMessage(error)}`],
  );
}

function checkWebCertificate({ proxy: { web } }: ServerSettings, directory: string): readonly string[] {
  if (web.cert === undefined || web.key === undefined) return [];
  try {
    createSecureContext({
      cert: readFileSync(resolve(directory, web.cert)),
      key: readFileSync(resolve(directory, web.key)),
    });
    return [];
  } catch (error) {
    return [`cannot use web.cert with web.key (${errorMessage(error)}); name a PEM certificate and its private key`];
  }
}

function listStrings(value: unknown, path: readonly string[] = []): (readonly [key: string, value: string])[] {
  if (typeof value === 'string') return [[path.join('.'), value]];
  return Object.entries(value ?? {}).flatMap(([key, each]) => listStrings(each, [...path, key]));
}

function findExisting(path: string): string {
  return existsSync(path) ? path : findExisting(dirname(path));
}

function resolveLinks(path: string): string {
  const existing = findExisting(path);
  return `${realpathSync(existing)}${path.slice(existing.length)}`;
}
