/** `xylem recordings`. */
import type { CliFeature } from '../client/feature.ts';
import { addRecordingsCommand } from '../commands/recordings/commands.ts';

export const FEATURE: CliFeature = { addCommands: addRecordingsCommand, listedAfter: { access: ['recordings'] } };
