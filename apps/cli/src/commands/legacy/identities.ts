import type { Registry } from '../../client/admin-client.ts';
import { fetchIdentities } from '../../client/admin-lists.ts';
import { CommandError, STATUS } from '../../terminal/exit.ts';

/** `identities unlock`: explains how a revoked identity gets back in. Exit status 68 if it is not revoked, as in format 1. */
export async function explainUnlock(registry: Registry, identity: string): Promise<string> {
  const identities = await fetchIdentities(registry);
  if (!identities.some((record) => record.identity === identity && record.state === 'revoked')) {
    throw new CommandError(STATUS.noHost, `${identity} is not revoked; see: xylem identities ls`);
  }
  const [kind, first = '', , last = ''] = identity.split('/');
  if (kind === 'user') return `${identity} may log in again; if the user is disabled: xylem users enable ${first}\n`;
  const flags = kind === 'leaf' ? `--leaf ${first} --name ${last}` : `--role ${kind ?? ''} --name ${first}`;
  return `${identity} may join again, with a token that names it: xylem tokens add ${flags}\n`;
}
