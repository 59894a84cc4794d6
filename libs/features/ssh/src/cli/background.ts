/** What the background client needs of SSH: the installed ssh_config must learn of new sites. */
import type { CliFeature } from '@xylem/client/feature';
import { addSshPatterns } from './openssh/installation.ts';

export const FEATURE: CliFeature = { onNamesCached: addSshPatterns };
