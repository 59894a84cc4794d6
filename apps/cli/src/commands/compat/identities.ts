import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { fetchIdentities } from '../../shared/admin/admin-lists.ts';

/**
 * Implements `identities unlock`, which explains how a revoked identity can rejoin. As in 0.1, it exits with
 * status 68 if the identity is not revoked.
 */
export async function explainUnlock(registry: Registry, identity: string): Promise<string> {
  const identities = await fetchIdentities(registry);
  if (!identities.some((record) => record.identity === identity && record.state === 'revoked')) {
    throw new CommandError(STATUS.noHost, `${identity} is not revoked; see: xylem identities ls`);
  }
  const [kind, first = '', , last = ''] = identity.split('/');
  if (kind === 'user') return `${identity} may log in again; if the user is disabled: xylem users enable ${first}\n`;
  const flags = kind === 'leaf' ? `--leaf ${first} --name ${last}` : `--role ${kind ?? ''} --name ${first}`;
  return `${identity} can join again with a token for its name: xylem tokens add ${flags}\n`;
}
