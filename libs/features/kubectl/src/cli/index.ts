/** `xylem kubeconfig`, and the commands that kubectl runs. */
import type { CliFeature } from '@xylem/client/feature';
import { addKubeconfigCommand } from './kubeconfig.ts';
import { CREDENTIAL_COMMAND } from './kubeconfig-file.ts';

export const FEATURE: CliFeature = {
  addCommands: addKubeconfigCommand,
  listedAfter: { connect: ['kubeconfig'] },
  loginUse: (command) => (command.name() === CREDENTIAL_COMMAND ? 'for-program' : undefined),
};
