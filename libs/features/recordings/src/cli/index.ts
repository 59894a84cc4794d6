/** Registers the `xylem recordings` commands. */
import type { CliFeature } from '@xylem/client/feature';
import { addRecordingsCommand } from './commands.ts';

export const FEATURE: CliFeature = { addCommands: addRecordingsCommand, listedAfter: { access: ['recordings'] } };
