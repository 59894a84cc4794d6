/** Removed commands and options, with their replacements. An option follows the command that took it. */
const REMOVED: readonly (readonly [command: string, option: string, remedy: string])[] = [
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
];

/** Returns the error for a command line that uses a removed name. `words` start with the command. */
export function describeRemoval(words: readonly string[]): string | undefined {
  for (const [command, option, remedy] of REMOVED) {
    if (!command.split(' ').every((word, index) => words[index] === word)) continue;
    if (option === '') return `the command "xylem ${command}" was removed; ${remedy}`;
    if (words.some((word) => word.split('=')[0] === option))
      return `xylem ${command} no longer takes ${option}; ${remedy}`;
  }
  return undefined;
}
