/** Lists and removes OpenID clients. It is part of the policy's layer, because a change of the policy removes them too. */
import type { AuditLog } from '@xylem/audit';
import { Collection } from '../../store/collection.ts';
import { OPENID_CLIENTS_PREFIX, decodeOpenIdClient } from '../../store/records/openid-records.ts';
import type { RegistryStore } from '../../store/registry-store.ts';

interface ClientDeps {
  readonly store: RegistryStore;
  readonly audit: AuditLog;
}

/** Resolves with the host names that have a client. */
export async function listOpenIdClients(store: RegistryStore): Promise<readonly string[]> {
  return (await new Collection(store, OPENID_CLIENTS_PREFIX, decodeOpenIdClient).list()).map(({ host }) => host);
}

/** Removes the clients of the selected host names, and resolves with those names. */
export async function removeOpenIdClients(
  { store, audit }: ClientDeps,
  isSelected: (host: string) => boolean,
  actor: string,
): Promise<readonly string[]> {
  const clients = new Collection(store, OPENID_CLIENTS_PREFIX, decodeOpenIdClient);
  const hosts = (await listOpenIdClients(store)).filter(isSelected);
  for (const host of hosts) {
    const entry = { kind: 'openid-client.removed', actor, subject: host } as const;
    await clients.update(host, (known) => ({ result: undefined, ...(known && { record: null, entry }) }), audit);
  }
  return hosts;
}
