/** `xylem db`, and the checks of an agent's databases. */
import type { CliFeature } from '@xylem/client/feature';
import { addDatabaseCommands } from './commands.ts';
import { diagnoseDatabases } from './doctor.ts';
import { FEATURE as DIAL_HOOKS } from './dial/index.ts';

export const FEATURE: CliFeature = {
  ...DIAL_HOOKS,
  addCommands: addDatabaseCommands,
  listedAfter: { connect: ['db'] },
  diagnoseAgent: diagnoseDatabases,
};
