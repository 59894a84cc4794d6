import { resolve } from 'node:path';
import { isName } from '@xylem/base';
import { isCaPin } from '@xylem/api';
import type { WorkloadAgent } from '@xylem/api/workloads';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { DEFAULT_DOMAIN } from '@xylem/client/options/common';
import { AUDIENCE_OPTION, chooseAudience, findIdTokenSource } from '../../shared/login/workload-login.ts';
import type { IdTokenFlags } from '../../shared/login/workload-login.ts';

export interface WorkloadJoinFlags extends IdTokenFlags {
  readonly root?: readonly string[];
  readonly pin?: string;
  readonly leaf?: string;
  readonly domain?: string;
}

/** What `xylem join` uses in place of a join token when it joins with an ID token. */
export interface IdTokenJoin {
  readonly role: 'agent';
  readonly address: undefined;
  readonly domain: string;
  readonly workload: Omit<WorkloadAgent, 'name'>;
  /** The `identity.*` keys with which the agent obtains its later certificates. */
  readonly identityKeys: { readonly pin: string; readonly idTokenFile?: string; readonly githubAudience?: string };
}

export function withWorkloadJoinOptions(command: Command): Command {
  return command
    .option(
      '--id-token-file <file>',
      "join with the workload's OIDC ID token in this file; the agent rereads the file whenever it needs a new certificate",
    )
    .option(...AUDIENCE_OPTION)
    .option('--pin <pin>', 'with an ID token, the CA pin (sha256:...) that xylem workload-rules add prints')
    .option('--leaf <name>', 'site to join, if the ID token matches several')
    .option('--domain <name>', `with an ID token, the trust domain (default: ${DEFAULT_DOMAIN})`);
}

/** Returns undefined unless the options ask to join with an ID token. Throws a CommandError if they are incomplete. */
export function readIdTokenJoin(flags: WorkloadJoinFlags): IdTokenJoin | undefined {
  const { idTokenFile, audience, pin, leaf, root: [root] = [], domain = DEFAULT_DOMAIN } = flags;
  if ((idTokenFile ?? audience ?? pin ?? leaf) === undefined) return undefined;
  const usage = (text: string): CommandError => new CommandError(STATUS.usage, text);
  const idToken = findIdTokenSource(flags, root ?? '');
  if (idToken === undefined)
    throw usage(
      '--pin, --site and --audience apply only to an ID token; add --id-token-file, or omit them to use a join token',
    );
  if (idTokenFile === '-')
    throw usage('--id-token-file must be a file, because the agent reads it again for every certificate');
  if (root === undefined || pin === undefined || !isCaPin(pin))
    throw usage(
      'joining with an ID token requires --root HOST:7200 and --pin sha256:..., which xylem workload-rules add prints',
    );
  if (leaf !== undefined && !isName(leaf))
    throw usage(`invalid --site ${JSON.stringify(leaf)}; use 1 to 63 letters, digits or hyphens`);
  const source =
    idTokenFile === undefined ? { githubAudience: chooseAudience(flags, root) } : { idTokenFile: resolve(idTokenFile) };
  return {
    role: 'agent',
    address: undefined,
    domain,
    workload: { domain, leaf, idToken, pin },
    identityKeys: { ...source, pin },
  };
}
