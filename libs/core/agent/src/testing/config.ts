import { loadAgentConfig } from '../config.ts';

/** Returns the configuration errors that these flags cause. */
export function configProblems(
  argv: readonly string[],
  yaml: string,
): readonly { readonly key: string; readonly detail: string }[] {
  const outcome = loadAgentConfig({ argv: [...argv, '--config', 'agent.yaml'], env: {}, readFile: () => yaml });
  return outcome.kind === 'invalid' ? outcome.problems : [];
}
