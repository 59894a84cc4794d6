/** What the background client needs of SSH: it carries connections, and the installed ssh_config must learn of new sites. */
import { formatTarget } from '@xylem/base';
import type { CliFeature } from '@xylem/client/feature';
import { forgetSshLogin } from './openssh/certificate-file.ts';
import { addSshPatterns } from './openssh/installation.ts';
import { startResidentService } from './resident/service.ts';

export const FEATURE: CliFeature = {
  onNamesCached: addSshPatterns,
  onAccessEnded: (identityDir, target) => forgetSshLogin(identityDir, formatTarget(target)),
  startResidentService,
};
