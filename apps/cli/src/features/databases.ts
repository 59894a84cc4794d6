/** `xylem db`, and the checks of an agent's databases. */
import type { CliFeature } from '@xylem/client/feature';
import { addDatabaseCommands } from '../commands/databases/commands.ts';
import { diagnoseDatabases } from '../commands/doctor/databases.ts';
import { FEATURE as DIAL_HOOKS } from './databases-dial.ts';

export const FEATURE: CliFeature = {
  ...DIAL_HOOKS,
  addCommands: addDatabaseCommands,
  listedAfter: { connect: ['db'] },
  diagnoseAgent: diagnoseDatabases,
};
