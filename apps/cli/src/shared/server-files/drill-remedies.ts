import { shellCommand } from '@xylem/client/terminal/quoting';

/** Matches a suggested command up to the place for an option. It captures the commands that accept only a login. */
const SUGGESTED_COMMAND =
  /\bxylem (?:((?:publish|access|mfa) [a-z-]+)|apply|audit|doctor(?=$|;)|(?:addresses|api-keys|apps|ca|identities|machines|notifications|policy|service-accounts|tokens|users(?: scim)?|workload-rules) [a-z\d-]+)/g;

/** Makes the commands that a text suggests go to the drill. As they are written, they would change the original. */
export function aimAtDrill(text: string, adminDir: string): string {
  return text.replaceAll(
    SUGGESTED_COMMAND,
    (command, needsLogin?: string) =>
      `${command} ${shellCommand(needsLogin === undefined ? ['--admin-dir', adminDir] : ['--profile', 'drill'])}`,
  );
}
