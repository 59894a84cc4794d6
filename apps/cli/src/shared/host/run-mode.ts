import { promptYesNo, canPrompt } from '@xylem/client/terminal/prompt';
import { SYSTEMD_SERVICES } from '@xylem/client/host/boot-services';

/** How to run a service: as a boot service, in the foreground, or not at all. */
export type RunMode = 'unit' | 'terminal' | 'none';

export interface RunModeOptions {
  readonly directory: string;
  readonly yes: boolean;
  readonly start: boolean;
}

/** Chooses how to run a service. Prompts if a boot service is an option, and otherwise prints why it is not. */
export async function chooseRunMode(
  options: RunModeOptions,
  note: (text: string) => void,
  services = SYSTEMD_SERVICES,
): Promise<RunMode> {
  if (!options.start) return 'none';
  const asService = (): RunMode => {
    const copy = services.findProgramCopy();
    if (copy !== undefined) note(`the ${services.kind} runs a copy of xylem; to upgrade that copy, replace ${copy}\n`);
    return 'unit';
  };
  if (services.has(options.directory)) return asService();
  const obstacle = services.findObstacle(options.directory);
  if (obstacle !== undefined) {
    note(`running in the foreground: ${obstacle}\n`);
    return 'terminal';
  }
  if (options.yes) return asService();
  if (canPrompt())
    return (await promptYesNo(`install a ${services.kind} that starts at boot?`, note)) ? asService() : 'terminal';
  note('running in the foreground; use --yes to install a service\n');
  return 'terminal';
}
