/** Commands and options of the 0.1 CLI that remain supported. See docs/reference/compatibility.md. */

/** Hidden commands, with the warning that each prints on stderr. */
export const LEGACY_COMMANDS = {
  'agent join': 'is deprecated; use xylem join',
  'root-proxy join': 'is deprecated; use xylem join',
  'registry join':
    'is no longer needed and does nothing: a registry gets its certificates from the shared store; start it directly',
  'identities unlock': 'is no longer needed and has no effect',
} as const;

/** Release 0.1 accepted these options after every command, whether or not the command used them. */
export const GLOBAL_OPTIONS = [
  { flags: '--root <host:port>', repeatable: true },
  { flags: '--identity-dir <directory>', repeatable: false },
  { flags: '--domain <name>', repeatable: false },
  { flags: '--timeout-ms <number>', repeatable: false },
  { flags: '--config <file>', repeatable: false },
] as const;

/** Commands of 0.1 that must accept all GLOBAL_OPTIONS and --version. This also applies to their subcommands. */
export const FORMAT_1_COMMANDS = [
  'agent',
  'audit',
  'ca',
  'connect',
  'doctor',
  'identities',
  'login',
  'logout',
  'ls',
  'policy',
  'registry join',
  'root-proxy join',
  'status',
  'tokens',
  'users',
] as const;
