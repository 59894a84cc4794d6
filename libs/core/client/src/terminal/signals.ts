/** The signals that terminate a command. */
export const TERMINATION_SIGNALS = ['SIGHUP', 'SIGINT', 'SIGTERM'] as const;

/**
 * Resolves with the next termination signal. The default signal handling is restored after that signal, or when
 * `cancel` aborts.
 */
export function nextSignal(cancel?: AbortSignal): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    const stopListening = (): void => TERMINATION_SIGNALS.forEach((each) => process.off(each, onSignal));
    const onSignal = (signal: NodeJS.Signals): void => {
      stopListening();
      resolve(signal);
    };
    for (const each of TERMINATION_SIGNALS) process.on(each, onSignal);
    cancel?.addEventListener('abort', stopListening);
  });
}

/** The shell, sudo and the kernel may each report the end of one session. */
const MAX_HANGUPS = 3;
let hangups = 0;

/** Lets a command finish although it ends the SSH session in which it runs. */
export function ignoreHangup(): void {
  process.on('SIGHUP', () => (hangups += 1));
  process.stderr.on('error', () => undefined);
}

/** Repeats a step that failed during an ignored hangup, which still kills the programs that the step runs. */
export async function repeatAfterHangup<T>(step: () => Promise<T>): Promise<T> {
  for (;;) {
    const before = hangups;
    try {
      return await step();
    } catch (error) {
      if (hangups === before || before >= MAX_HANGUPS) throw error;
    }
  }
}
