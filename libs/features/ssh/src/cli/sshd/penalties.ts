import { existsSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { writeFileDurably } from '@xylem/platform';
import { effectiveSettings, findDirectives } from './config.ts';

const KEYWORD = 'persourcepenaltyexemptlist';
/** The addresses from which an agent reaches the SSH server of its own machine. */
const LOOPBACK = ['127.0.0.1', '::1'];
const DROP_IN = `# Written by xylem join. Every Xylem user connects from the agent's address, so a penalty for one user's failed
# logins would lock all of them out.
PerSourcePenaltyExemptList ${LOOPBACK.join(',')}
`;

export type PenaltyExemption =
  | { readonly kind: 'not-needed' }
  /** The exemption was added, and takes effect when sshd is reloaded. */
  | { readonly kind: 'added'; readonly file: string }
  | { readonly kind: 'manual'; readonly warning: string };

/**
 * Exempts the local agent from the PerSourcePenalties of OpenSSH 9.8 and later. sshd uses only the first exemption
 * list, so an administrator's own list is never overridden. Rejects only if sshd rejects its current configuration.
 *
 * @param program Path of sshd. Defaults to the system's.
 */
export async function exemptAgentFromPenalties(configFile: string, program?: string): Promise<PenaltyExemption> {
  const settings = await effectiveSettings(configFile, program);
  if ((settings.get('persourcepenalties') ?? 'no') === 'no' || coversLoopback(settings)) return { kind: 'not-needed' };
  const manual = (remedy: string): PenaltyExemption => ({
    kind: 'manual',
    warning: `one user's failed logins can lock all Xylem users out of this SSH server (PerSourcePenalties); ${remedy}`,
  });
  const [own] = findDirectives(configFile, KEYWORD);
  if (own !== undefined) return manual(`add ${LOOPBACK.join(',')} to PerSourcePenaltyExemptList at ${own.place}`);
  const byHand = manual(`add "PerSourcePenaltyExemptList ${LOOPBACK.join(',')}" at the top of ${configFile}`);
  const file = dropInPath(configFile);
  if (existsSync(file)) return byHand;
  try {
    writeFileDurably(file, DROP_IN, 0o644);
    if (coversLoopback(await effectiveSettings(configFile, program))) return { kind: 'added', file };
  } catch {
    // There is no drop-in directory, it is read-only, or sshd rejects the file.
  }
  rmSync(file, { force: true });
  return byHand;
}

/** Removes the exemption unless an administrator has edited it. Returns whether sshd must be reloaded. */
export function removePenaltyExemption(configFile: string): boolean {
  const file = dropInPath(configFile);
  if (!existsSync(file) || readFileSync(file, 'utf8') !== DROP_IN) return false;
  rmSync(file);
  return true;
}

function dropInPath(configFile: string): string {
  return join(dirname(configFile), 'sshd_config.d', 'xylem-penalties.conf');
}

/**
 * Reports whether the exemption list includes 127.0.0.1, the address that the agent tries first. Only common notations
 * are recognized.
 */
function coversLoopback(settings: ReadonlyMap<string, string>): boolean {
  const entries = settings.get(KEYWORD)?.split(',') ?? [];
  return entries.some((entry) => /^(?:\*|127\.\*|127\.0\.0\.1(?:\/32)?|127\.0\.0\.0\/(?:8|16|24))$/.test(entry));
}
