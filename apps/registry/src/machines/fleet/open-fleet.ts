import { errorMessage } from '@xylem/base';
import type { RegistryRunner } from '@xylem/discovery';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import type { AuditLog } from '@xylem/audit';
import type { ActivePolicy } from '../../access/policy/active-policy.ts';
import type { CaService } from '../../certificates/ca/ca-service.ts';
import type { RegistrySettings } from '../../config.ts';
import { describeKnownAgent } from '../inventory/inventory.ts';
import { FleetJoinService } from './joins.ts';
import { FleetNameChecker } from './names.ts';
import { FleetSweeper } from './sweeper.ts';
import { FleetTokenStore } from './tokens.ts';
import type { SiteEndServices } from '../site-end.ts';

/** The services behind fleet tokens, with which many devices join. See docs/operate/fleet-tokens.md. */
export interface FleetServices {
  readonly tokens: FleetTokenStore;
  readonly joins: FleetJoinService;
  readonly names: FleetNameChecker;
  close(): void;
}

export interface FleetServicesDeps extends SiteEndServices {
  readonly settings: RegistrySettings;
  readonly telemetry: Telemetry;
  readonly audit: AuditLog;
  readonly caService: CaService;
  readonly activePolicy: ActivePolicy;
  readonly replica: RegistryRunner;
}

export function openFleet(deps: FleetServicesDeps): FleetServices {
  const { settings, telemetry, audit, caService, joinTokens, identities, activePolicy, replica } = deps;
  const { store } = caService;
  const longestTtlMs = Math.max(settings.authority.certificateTtlMs, settings.authority.userTtlMs);
  const names = new FleetNameChecker(store, activePolicy);
  const onError = (error: unknown): void => telemetry.log.warn(EVENT.fleetSweepFailed, { detail: errorMessage(error) });
  const actor = `registry/${settings.id}`;
  const sweeper = new FleetSweeper({ ...deps, actor, longestTtlMs, onError });
  caService.enrolments.beforeSiteIsReused = (leaf) => deps.publications.removeForSite(leaf, actor);
  caService.returns.isConnected = (identity) => {
    if (!identity.identity.startsWith('leaf/')) return false;
    const { leaf, agent, absentMs } = describeKnownAgent(store.mirror, identity);
    // Check both the inventory and the claims. A spare agent holds no claim, and one root proxy may report a disconnect
    // while another still has a tunnel.
    return absentMs === 0n || (identity.notAfterMs > Date.now() && replica.holdsClaim(leaf, agent));
  };
  return {
    tokens: new FleetTokenStore({ store, audit, joinTokens }),
    joins: new FleetJoinService({ caService, identities, names, audit }),
    names,
    close: () => sweeper.close(),
  };
}
