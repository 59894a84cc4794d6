import type { Command } from 'commander';
import { opsEnvironment } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { awaitReady } from '../../shared/host/readiness.ts';

const READY_LIMIT_MS = 60_000;

export function addReadyCommand(program: Command): void {
  program
    .command('ready')
    .argument('[host:port]', 'ops.listen address of the service (default: XYLEM_OPS_LISTEN)')
    .description('wait up to a minute for a local service to become ready')
    .action(async (given: string | undefined) => {
      const ops = given ?? opsEnvironment();
      if (ops === undefined) {
        throw new CommandError(
          STATUS.usage,
          'missing address; pass the ops.listen address of the service, such as 127.0.0.1:9101',
        );
      }
      const lacking = await awaitReady(ops, READY_LIMIT_MS);
      if (lacking !== undefined) throw new CommandError(STATUS.temporary, `not ready: ${lacking}`);
    });
}
