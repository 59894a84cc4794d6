export * as upgrade from './gen/xylem/upgrade/v1/upgrade.ts';
export {
  ReleaseFileServiceService as ReleaseFileService,
  UpgradePeerServiceService as UpgradePeerService,
  UpgradeServiceService as UpgradeService,
  UpgradeSigningServiceService as UpgradeSigningService,
} from './gen/xylem/upgrade/v1/upgrade.ts';

export const MAX_DESCRIBED_AGENTS = 100;

/** The values of `UpgradeStatus.phase` while an upgrade is in progress. */
export const ACTIVE_UPGRADE_PHASES: ReadonlySet<string> = new Set(['downloading', 'restarting', 'verifying']);

export const MAX_SESSION_EXAMPLES = 10;
