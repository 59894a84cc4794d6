import { hostname } from 'node:os';
import { parseHostPort } from '@xylem/net';
import type { LoginProof } from '@xylem/api';
import {
  API_KEY_FORMAT,
  apiKeyLoginProof,
  fileIdTokenSource,
  githubIdTokenSource,
  idTokenLoginProof,
} from '@xylem/api/workloads';
import type { IdTokenSource } from '@xylem/api/workloads';
import { githubActionsEnvironment } from '@xylem/client/terminal/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readSecretInput } from '@xylem/client/terminal/prompt';
import { readUserName } from '../options/user-name.ts';

/** The options that select an ID token, for `xylem login` and `xylem join`. */
export interface IdTokenFlags {
  readonly idTokenFile?: string;
  readonly audience?: string;
}

export interface WorkloadLoginFlags extends IdTokenFlags {
  readonly apiKeyFile?: string;
  readonly serviceAccount?: string;
}

export const AUDIENCE_OPTION = [
  '--audience <name>',
  'in GitHub Actions, the audience of the ID token to request (default: the host in --root)',
] as const;

const MAX_CLIENT_NAME = 64;
const SECRET_AS_FILE = /^(?:xylem-key\.|eyJ[\w-]+\.[\w-]+\.)/;

/** Returns the audience to request from GitHub Actions. `root` is the root cluster's host:port. */
export function chooseAudience({ audience }: IdTokenFlags, root: string): string {
  return audience ?? parseHostPort(root)?.host ?? root;
}

/** Returns the source of ID tokens: the given file, or else GitHub Actions when running in a GitHub Actions job. */
export function findIdTokenSource(flags: IdTokenFlags, root: string): IdTokenSource | undefined {
  if (flags.idTokenFile !== undefined) return fileIdTokenSource(checkFileName('--id-token-file', flags.idTokenFile));
  const env = githubActionsEnvironment();
  return env && githubIdTokenSource(env, chooseAudience(flags, root));
}

/** Returns the proof with which a workload logs in. Rejects with a CommandError if it has no credential. */
export async function obtainWorkloadProof(flags: WorkloadLoginFlags, root: string): Promise<LoginProof> {
  const client = hostname().slice(0, MAX_CLIENT_NAME);
  if (flags.apiKeyFile !== undefined) {
    const key = await readSecretInput(checkFileName('--api-key-file', flags.apiKeyFile), 'service account API key');
    if (API_KEY_FORMAT.test(key.reveal())) return apiKeyLoginProof(key, client);
    throw new CommandError(STATUS.usage, 'invalid or incomplete API key; copy the whole key, starting at "xylem-key."');
  }
  const source = findIdTokenSource(flags, root);
  if (source === undefined)
    throw new CommandError(STATUS.usage, 'no ID token is available outside GitHub Actions; add --id-token-file');
  return idTokenLoginProof(
    source,
    flags.serviceAccount === undefined ? undefined : readUserName(flags.serviceAccount),
    client,
  );
}

/** Refuses a secret that was passed in place of a file name, so that no later error message prints the secret. */
function checkFileName(flag: string, name: string): string {
  if (!SECRET_AS_FILE.test(name)) return name;
  const remedy = `other users of this machine can read arguments, so pipe it to ${flag} -`;
  throw new CommandError(STATUS.usage, `${flag} takes a file name, not the secret itself; ${remedy}`);
}
