/** The ssh_config options that route one connection through Xylem. Paths have no tokens, which need OpenSSH 8.4. */
import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { readLoginSignature } from '@xylem/api';
import { readForeignFile, sshFileName } from '@xylem/platform';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { identityFiles } from '@xylem/client/cluster/root-proxy-client';
import { sshConfigPath, sshProxyCommand } from '@xylem/client/terminal/quoting';
import { writeAccountCertificate } from './certificate-file.ts';
import type { CachedSshLogin } from './certificate-file.ts';
import { isOpenSshBefore } from './program.ts';
import type { SshSettings } from './program.ts';
import { knownHostName, linkKey } from './node-files.ts';

/** The settings needed to route OpenSSH through Xylem. */
export interface SshSetup {
  readonly config: ClientConfig;
  /** The unquoted command and flags with which ssh starts `xylem`. */
  readonly xylem: readonly string[];
}

export type SshOption = readonly [name: string, value: string];

/** ssh also tries the bare key beside a certificate, and prints an error if the key's type is not accepted. */
const KEY_TYPES = ['ecdsa-sha2-nistp256-cert-v01@openssh.com', 'ecdsa-sha2-nistp256'];

/** ssh's default identity files, which it stops trying once any IdentityFile is configured. */
const OWN_KEYS = ['rsa', 'ecdsa', 'ecdsa_sk', 'ed25519', 'ed25519_sk'].map((kind) => `.ssh/id_${kind}`);
const SYSTEM_KNOWN_HOSTS =
  process.platform === 'win32' ? '__PROGRAMDATA__/ssh/ssh_known_hosts' : '/etc/ssh/ssh_known_hosts';

/**
 * @param target Such as `web.berlin:22`.
 * @param loginFlag The `--login` flag of the ProxyCommand, formatted for ssh_config.
 * @param launcher From `prepareLauncher`.
 */
export function routeOptions(
  { config, xylem }: SshSetup,
  target: string,
  loginFlag: string | undefined,
  launcher: readonly string[],
  settings: SshSettings,
): readonly SshOption[] {
  // A newer OpenSSH has further defaults, which `ssh -G` lists.
  const listed = settings('identityfile')?.match(/(?<=^~\/)\.ssh\/id_\w+$/gm) ?? [];
  const own = [...new Set([...OWN_KEYS, ...listed])].filter((path) => existsSync(join(homedir(), path)));
  const knownHosts = sshConfigPath(resolve(config.identityDir, 'ssh'), `${sshFileName(target)}.known_hosts`);
  const command = [sshProxyCommand([...launcher, ...xylem, 'connect', '--ssh']), loginFlag, target];
  return [
    ['ProxyCommand', command.filter((part) => part !== undefined).join(' ')],
    ['ProxyUseFdpass', 'no'],
    ['HostKeyAlias', knownHostName(target)],
    ['UserKnownHostsFile', knownHosts],
    // This one applies even below the user's own UserKnownHostsFile, and no version of ssh expands `%` in it.
    ['GlobalKnownHostsFile', `${knownHosts.replaceAll('%%', '%')} ${SYSTEM_KNOWN_HOSTS}`],
    ['StrictHostKeyChecking', 'yes'],
    ['UpdateHostKeys', 'no'],
    ...own.map((path) => ['IdentityFile', `~/${path}`] as const),
  ];
}

/** Overrides the user's settings with which ssh would ask for another host key than the one that the agent attests. */
export function hostKeyOptions(settings: SshSettings): readonly SshOption[] {
  const legacy = (settings('hostkeyalgorithms') ?? '').split(',').filter((name) => /^ssh-(?:rsa|dss)$/.test(name));
  return [
    // Since OpenSSH 8.2, a list that only extends the default makes ssh prefer the type of the key in known_hosts.
    // A keyword of 8.7 saves asking ssh for its version.
    ...(settings('forkafterauthentication') === undefined && isOpenSshBefore(8, 2)
      ? []
      : [['HostKeyAlgorithms', ['+ssh-ed25519', ...legacy].join()] as const]),
    // OpenSSH before 8.5 rejects this keyword.
    ...(settings('knownhostscommand') === undefined ? [] : [['KnownHostsCommand', 'none'] as const]),
    ['VerifyHostKeyDNS', 'no'],
  ];
}

export function userOption(account: string): SshOption {
  // ssh splits an option's value at spaces, and interprets quotes in it.
  return ['User', /[ '#]/.test(account) ? `"${account}"` : account];
}

/** Returns the options that select the Xylem key with the certificate for one account. */
export function certificateOptions(
  { identityDir }: ClientConfig,
  target: string,
  login: CachedSshLogin,
  account: string,
  settings: SshSettings,
): readonly SshOption[] {
  const directory = resolve(identityDir, 'ssh');
  let name = sshFileName(target);
  if (login.portBound !== undefined) {
    name = writeAccountCertificate(identityDir, target, login, account);
    linkKey(identityDir, join(directory, name));
  }
  const key: SshOption[] = [['IdentityFile', sshConfigPath(directory, name)], ...keyTypeOptions(settings)];
  // The key of a signed login opens locked nodes. In a forwarded ssh-agent, a site's impostor could use it for TLS.
  if (readLoginSignature(identityDir) !== undefined) key.push(['AddKeysToAgent', 'no']);
  // ssh looks for a certificate next to each key only as long as no CertificateFile is set.
  if (settings('certificatefile') === undefined) return key;
  return [...key, ['CertificateFile', sshConfigPath(directory, `${name}-cert.pub`)]];
}

/** Adds the types of Xylem's key and certificate to a user's list that lacks them, such as one with only Ed25519 and RSA. */
function keyTypeOptions(settings: SshSettings): readonly SshOption[] {
  const accepted = settings('pubkeyacceptedalgorithms') ?? settings('pubkeyacceptedkeytypes');
  const missing = KEY_TYPES.filter((type) => accepted?.split(',').includes(type) === false);
  if (missing.length === 0) return [];
  // OpenSSH 8.5 renamed the keyword, and still accepts this name.
  return [['PubkeyAcceptedKeyTypes', [accepted, ...missing].join()]];
}

/**
 * Makes ssh offer the certificate before the bare key, which saves a round trip. It returns nothing if one of the user's
 * own keys may have a certificate next to it, because ssh would stop looking for that.
 */
export function certificateFirstOptions(
  { identityDir }: ClientConfig,
  target: string,
  settings: SshSettings,
): readonly SshOption[] {
  const keys = [...OWN_KEYS.map((path) => `~/${path}`), ...(settings('identityfile')?.split('\n') ?? [])];
  const mayHaveCertificate = keys
    .map((path) => path.replace(/^~(?=\/)/, () => homedir()))
    .some((path) => /[~%$]/.test(path) || existsSync(`${path}-cert.pub`) || existsSync(`${path}-cert`));
  if (mayHaveCertificate || settings('certificatefile') !== undefined) return [];
  return [['CertificateFile', sshConfigPath(resolve(identityDir, 'ssh'), `${sshFileName(target)}-cert.pub`)]];
}

/** Gives a deployment its own sockets beside the user's ControlPath, which may depend only on a node's short name. */
export function controlOptions(
  { identityDir }: ClientConfig,
  target: string,
  path: string | undefined,
): readonly SshOption[] {
  if (path === undefined || path === 'none') return [];
  const parts = [resolve(identityDir), readForeignFile(identityFiles(identityDir).ca), target, path];
  return [['ControlPath', sshConfigPath(dirname(path), `xylem-${hash('sha256', parts.join('\n')).slice(0, 16)}-%r`)]];
}
