import * as z from 'zod';

export const sshAccountsSchema = z
  .strictObject({
    onMissing: z
      .enum(['report', 'create', 'ignore'])
      .default('report')
      .describe("what to do when an SSH login names an account that the agent's own machine lacks"),
    onUserRemoved: z
      .enum(['lock', 'keep'])
      .default('lock')
      .describe('when a user is removed or disabled, what to do with the account that Xylem created for that user'),
    authoritiesFile: z
      .string()
      .min(1)
      .default('/etc/ssh/xylem_authority')
      .describe(
        "TrustedUserCAKeys file of this machine's SSH server; if this file lacks the node's SSH CA key, " +
          'the agent does not check for missing Unix accounts',
      ),
    helperSocket: z
      .string()
      .min(1)
      .optional()
      .describe(
        'socket of the privileged helper that creates and locks accounts; without it, the agent must run as root',
      ),
  })
  .prefault({});

export type SshAccountSettings = z.output<typeof sshAccountsSchema>;
