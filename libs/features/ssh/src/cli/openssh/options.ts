/**
 * The ssh_config options that route one connection through Xylem. Paths avoid % tokens, which would need OpenSSH 8.4.
 */
import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { readLoginSignature } from '@xylem/api';
import { sshFileName } from '@xylem/platform';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { sshConfigPath, sshProxyCommand } from '@xylem/client/terminal/quoting';
import { writeAccountCertificate } from './certificate-file.ts';
import type { CachedSshLogin } from './certificate-file.ts';
import { isOpenSshBefore } from './program.ts';
import type { SshSettings } from './program.ts';
import { knownHostName, linkKey } from './node-files.ts';
import { hashUser } from './sharing.ts';

/** The settings needed to route OpenSSH through Xylem. */
export interface SshSetup {
  readonly config: ClientConfig;
  /** The unquoted command and flags with which ssh starts `xylem`. */
  readonly xylem: readonly string[];
}

export type SshOption = readonly [name: string, value: string];

/**
 * The types of Xylem's certificate and key. ssh must accept both, because it also tries the bare key, and prints an
 * error if that key's type is not accepted.
 */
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
  // Add the default key files that `ssh -G` lists, because a newer OpenSSH may have more than `OWN_KEYS`.
  const listed = settings('identityfile')?.match(/(?<=^~\/)\.ssh\/id_\w+$/gm) ?? [];
  const own = [...new Set([...OWN_KEYS, ...listed])].filter((path) => existsSync(join(homedir(), path)));
  const knownHosts = sshConfigPath(resolve(config.identityDir, 'ssh'), `${sshFileName(target)}.known_hosts`);
  const command = [sshProxyCommand([...launcher, ...xylem, 'connect', '--ssh']), loginFlag, target];
  return [
    ['ProxyCommand', command.filter((part) => part !== undefined).join(' ')],
    ['ProxyUseFdpass', 'no'],
    ['HostKeyAlias', knownHostName(target)],
    ['UserKnownHostsFile', knownHosts],
    // Name the file here too, in case the user's own UserKnownHostsFile takes precedence. No version of ssh expands `%`
    // in this option.
    ['GlobalKnownHostsFile', `${knownHosts.replaceAll('%%', '%')} ${SYSTEM_KNOWN_HOSTS}`],
    ['StrictHostKeyChecking', 'yes'],
    ['UpdateHostKeys', 'no'],
    ...own.map((path) => ['IdentityFile', `~/${path}`] as const),
  ];
}

/** Overrides the user's settings that could make ssh request a different host key than the agent attests. */
export function hostKeyOptions(settings: SshSettings): readonly SshOption[] {
  const legacy = (settings('hostkeyalgorithms') ?? '').split(',').filter((name) => /^ssh-(?:rsa|dss)$/.test(name));
  return [
    // Since OpenSSH 8.2, a list that only extends the default makes ssh prefer the type of the key in known_hosts. If
    // `ssh -G` lists ForkAfterAuthentication (added in 8.7), there is no need to run `ssh -V`.
    ...(settings('forkafterauthentication') === undefined && isOpenSshBefore(8, 2)
      ? []
      : [['HostKeyAlgorithms', ['+ssh-ed25519', ...legacy].join()] as const]),
    // Override KnownHostsCommand only if it is set, because OpenSSH before 8.5 rejects the keyword.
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
  // If the Xylem login is signed, keep its key out of ssh-agent, because the key gives access to locked nodes. Through
  // agent forwarding, a server that impersonates a site could use the key for TLS.
  if (readLoginSignature(identityDir) !== undefined) key.push(['AddKeysToAgent', 'no']);
  // If the user sets any CertificateFile, ssh stops looking next to each key, so name the certificate explicitly.
  if (settings('certificatefile') === undefined) return key;
  return [...key, ['CertificateFile', sshConfigPath(directory, `${name}-cert.pub`)]];
}

/**
 * Adds the types of Xylem's key and certificate to the user's list of accepted key types if they are missing, for
 * example if the list has only Ed25519 and RSA.
 */
function keyTypeOptions(settings: SshSettings): readonly SshOption[] {
  const accepted = settings('pubkeyacceptedalgorithms') ?? settings('pubkeyacceptedkeytypes');
  const missing = KEY_TYPES.filter((type) => accepted?.split(',').includes(type) === false);
  if (missing.length === 0) return [];
  // Use the keyword's old name, which is still accepted after its renaming in OpenSSH 8.5.
  return [['PubkeyAcceptedKeyTypes', [accepted, ...missing].join()]];
}

/** Returns the paths at which the user may have keys. Only a leading `~/` is expanded. */
export function listOwnKeys(settings: SshSettings): readonly string[] {
  const keys = [...OWN_KEYS.map((path) => `~/${path}`), ...(settings('identityfile')?.split('\n') ?? [])];
  return [...new Set(keys)].map((path) => path.replace(/^~(?=\/)/, () => homedir()));
}

/**
 * Makes ssh offer the certificate before the bare key, which saves a round trip. Returns no options if the user's own
 * keys may have certificates, because CertificateFile stops ssh from finding them.
 */
export function certificateFirstOptions(
  { identityDir }: ClientConfig,
  target: string,
  settings: SshSettings,
): readonly SshOption[] {
  const mayHaveCertificate = listOwnKeys(settings).some(
    (path) => /[~%$]/.test(path) || existsSync(`${path}-cert.pub`) || existsSync(`${path}-cert`),
  );
  if (mayHaveCertificate || settings('certificatefile') !== undefined) return [];
  return [['CertificateFile', sshConfigPath(resolve(identityDir, 'ssh'), `${sshFileName(target)}-cert.pub`)]];
}

/**
 * Gives each deployment and user their own control sockets in the directory of the configured ControlPath. That path
 * might identify a node only by its short name, which is not unique across deployments.
 */
export function controlOptions(
  { identityDir }: ClientConfig,
  target: string,
  path: string | undefined,
): readonly SshOption[] {
  if (path === undefined || path === 'none') return [];
  const parts = [resolve(identityDir), hashUser(identityDir), target, path];
  return [['ControlPath', sshConfigPath(dirname(path), `xylem-${hash('sha256', parts.join('\n')).slice(0, 16)}-%r`)]];
}
