/**
 * Removed commands, options and variables, with their replacements. An option or variable follows the command that took
 * it.
 */
const REMOVED: readonly (readonly [command: string, input: string, remedy: string])[] = [
  ['agent join', '', 'use xylem join'],
  ['root-proxy join', '', 'use xylem join'],
  ['registry join', '', 'a registry needs no join, so start it on the shared store'],
  [
    'identities unlock',
    '',
    'use xylem tokens add --name for an agent or root proxy, and xylem users enable for a user',
  ],
  ['ssh-login', '', 'replace the entries in your SSH configuration that run it: xylem ssh-config --install'],
  ['login', '--access', 'use --root with the address of a root proxy'],
  ['export', '$XYLEM_EXPORT_PARTIAL', 'unset the variable, and use xylem export --partial'],
];

/** Returns the error for a command line that uses a removed name. `words` start with the command. */
export function describeRemoval(words: readonly string[], env: NodeJS.ProcessEnv): string | undefined {
  for (const [command, input, remedy] of REMOVED) {
    if (!command.split(' ').every((word, index) => words[index] === word)) continue;
    if (input === '') return `the command "xylem ${command}" was removed; ${remedy}`;
    const isUsed = input.startsWith('$') ? env[input.slice(1)] : words.some((word) => word.split('=')[0] === input);
    if (isUsed) return `xylem ${command} no longer takes ${input}; ${remedy}`;
  }
  return undefined;
}
