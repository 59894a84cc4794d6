import { dirname } from 'node:path';
import type { AdminFlags } from '@xylem/client/admin/admin-client';
import { openAdminRoute } from '@xylem/client/admin/admin-route';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { describeServer } from '../host/local-services.ts';

/** How to reach the registry and the root proxies. */
export interface FleetAccess {
  readonly admin: AdminFlags;
  readonly root: ClientConfig;
}

export class NoRootAddressError extends CommandError {
  constructor() {
    super(STATUS.usage, "this registry's configuration contains no root proxy address; add --root");
  }
}

export function resolveAccess(admin: AdminFlags): FleetAccess {
  const { adminDir, tls } = openAdminRoute(admin);
  tls.close();
  if (adminDir === undefined) return { admin, root: loadClientConfig(admin) };
  const { config } = describeServer(dirname(adminDir), admin.root);
  if (config === undefined) throw new NoRootAddressError();
  const root = { ...config, identityDir: adminDir, domain: admin.domain ?? config.domain };
  return { admin: { ...admin, adminDir }, root };
}
