/** `xylem names`, and the checks and removal of the name helper. */
import type { CliFeature } from '@xylem/client/feature';
import { addNamesCommand } from '../commands/host/names.ts';
import { diagnoseNames } from '../commands/doctor/names.ts';
import { hasNameHelper } from '../host/names/installation.ts';

const REMOVAL = {
  what: 'the name helper',
  run: async () => (await import('../host/names/install.ts')).removeNameHelper(),
};

export const FEATURE: CliFeature = {
  addCommands: addNamesCommand,
  listedAfter: { profiles: ['names'] },
  diagnoseClient: diagnoseNames,
  uninstall: { plan: (_services, isAll) => ({ steps: isAll && hasNameHelper() ? [REMOVAL] : [] }) },
};
