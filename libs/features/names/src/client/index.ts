/** What the background client needs to serve names. */
import type { CliFeature } from '@xylem/client/feature';
import { NameClient } from './name-client.ts';

export const FEATURE: CliFeature = { startNameService: (options) => new NameClient(options) };
