/**
 * Keeps the plans of `xylem ssh`, because loading and checking the settings and the login takes about as long as an SSH
 * login. A plan is stored under a hash of everything that it was made from, so any change leads to a new plan. A plan
 * grants nothing: its ProxyCommand checks the login, and the agent authorizes the dial.
 */
import { hash } from 'node:crypto';
import { readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { makePrivateDirectory, writeCacheFile } from '@xylem/pki';
import { readTextOrEmpty } from '@xylem/platform';
import { usesOnlyProfile } from '@xylem/client/background/caller';
import { installedCommand, selfCommand } from '@xylem/client/host/self-command';
import { listProfileDirectories, profileAt, standardDirectory } from '@xylem/client/profiles/profiles';
import { serviceEnvironment, variable } from '@xylem/client/terminal/config';
import { hasWarned } from '@xylem/client/terminal/warn-once';
import { sshFilePath } from './node-files.ts';
import { listOwnKeys } from './options.ts';
import type { SshPlan } from './plan.ts';
import { parseSshSettings, querySshConfiguration } from './program.ts';
import type { SshSettings } from './program.ts';

/** The files that a plan depends on, in the standard directory and in each profile's directory. */
const SHARED_FILES = ['current-profile', 'background/ssh.sh', 'background/ssh-off'];
const PROFILE_FILES = ['client.yaml', 'ca.pem', 'cert.pem', 'key.pem', 'login.sig', 'known-sites'];
/** Saving a plan deletes those that are older than the lifetime of an SSH certificate. */
const KEPT_MS = 300_000;

/** The cache entry for one command. */
export class PlanCache {
  /** What `ssh -G` reports for the command's arguments. */
  readonly settings: SshSettings;
  readonly #directory = join(standardDirectory(), 'background', 'ssh-plans');
  readonly #inputs: readonly unknown[];
  readonly #hash: string;

  /**
   * Must be called before the command reads its settings, so that `save` notices a change that happens meanwhile.
   *
   * @param configuration The output of `ssh -G`.
   */
  constructor(flags: readonly string[], configuration: string) {
    this.settings = parseSshSettings(configuration);
    this.#inputs = [flags, variable('XYLEM_PROFILE'), configuration];
    this.#hash = this.#hashInputs();
  }

  /** Returns the saved plan, unless it has expired or the node's certificate has been replaced or deleted. */
  read(): SshPlan | undefined {
    const fields = readTextOrEmpty(join(this.#directory, this.#hash)).split('\0');
    const [expiresAtMs, version, identityDir = '', target = '', rejection = '', ...options] = fields;
    const plan = { identityDir, target, rejection, options };
    return Number(expiresAtMs) > Date.now() && version === readCertificateVersion(plan) ? plan : undefined;
  }

  save(plan: SshPlan, expiresAtMs: number): void {
    const { identityDir, target, rejection, options } = plan;
    try {
      // A warning must be repeated by the next command, and only the files of profiles are part of the hash.
      if (hasWarned() || profileAt(identityDir) === undefined || this.#hashInputs() !== this.#hash) return;
      const saved = join(this.#directory, this.#hash);
      makePrivateDirectory(this.#directory);
      const fields = [expiresAtMs, readCertificateVersion(plan), identityDir, target, rejection, ...options];
      writeCacheFile(saved, fields.join('\0'));
      // Use the clock that stamps the files, which may be a file server's.
      const oldestMs = statSync(saved).mtimeMs - KEPT_MS;
      for (const file of readdirSync(this.#directory).map((name) => join(this.#directory, name)))
        if (statSync(file).mtimeMs < oldestMs) rmSync(file);
    } catch {
      // The cache is optional, and the disk may be full or read-only.
    }
  }

  #hashInputs(): string {
    const files = [
      ...selfCommand(),
      ...installedCommand(),
      ...SHARED_FILES.map((name) => join(standardDirectory(), name)),
      ...listProfileDirectories().flatMap(({ directory }) => PROFILE_FILES.map((name) => join(directory, name))),
      ...listOwnKeys(this.settings).flatMap((key) => [key, `${key}-cert.pub`, `${key}-cert`]),
    ];
    return hash('sha256', JSON.stringify([this.#inputs, files, files.map(readVersion)]));
  }
}

let opened: PlanCache | undefined;

/**
 * Runs `ssh -G`, and returns the command's cache entry, or ssh's exit status if it would not connect. Returns undefined
 * if the command cannot use the cache. Throws like `querySshSettings`.
 *
 * @param flags The words before `ssh`.
 */
export function openPlanCache(flags: readonly string[], args: readonly string[]): PlanCache | number | undefined {
  if (!isCacheable(flags, args, serviceEnvironment()) || !ownsStandardDirectory()) return undefined;
  const configuration = querySshConfiguration(args, 'inherit');
  return typeof configuration === 'number' ? configuration : (opened = new PlanCache(flags, configuration));
}

/** Returns the entry that `openPlanCache` has opened in this process, so that `ssh -G` does not run twice. */
export function findOpenPlanCache(): PlanCache | undefined {
  return opened;
}

/** Reports whether a command's plan follows from the inputs that `PlanCache` hashes. */
export function isCacheable(flags: readonly string[], args: readonly string[], env: NodeJS.ProcessEnv): boolean {
  const [first = '--'] = args;
  // Commander handles `--` and the help.
  const hasOwnOption =
    first.startsWith('--') || (first.startsWith('-') && args.some((arg) => /^(?:-h|--help)$/.test(arg)));
  // A control socket on the command line may belong to an earlier user, which only `stopOutdatedSharing` detects.
  const namesSocket = args.some((arg) => /^-\w*S/.test(arg) || /ControlPath/i.test(arg));
  return usesOnlyProfile(flags, env) && !hasOwnOption && !namesSocket;
}

/** A plan holds a command, so root must not use another account's plans, as under `sudo -E`. False on Windows. */
function ownsStandardDirectory(): boolean {
  try {
    return statSync(standardDirectory()).uid === process.getuid?.();
  } catch {
    return false;
  }
}

function readCertificateVersion(plan: SshPlan): string {
  return ['', '-cert.pub'].map((suffix) => readVersion(sshFilePath(plan, plan.target, suffix))).join();
}

/** Returns a string that changes when the file does. It is empty if the file is missing or cannot be reached. */
function readVersion(file: string): string {
  try {
    const stats = statSync(file, { throwIfNoEntry: false });
    return stats === undefined ? '' : `${stats.ino} ${stats.size} ${stats.ctimeMs}`;
  } catch {
    return '';
  }
}
