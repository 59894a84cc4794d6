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
