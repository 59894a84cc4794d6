import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatJsonOutput } from '@xylem/client/terminal/json';

/**
 * Implements `tokens add --role registry`. It prints a placeholder token, so that scripts that pass it to `registry
 * join` keep working.
 */
export function printRegistryToken(terminal: Terminal, json: boolean): void {
  terminal.note('warning: no token was created: a registry gets its certificates from the shared store\n');
  const placeholder = { token: 'not-needed', fingerprint: '', expiresAt: new Date().toISOString() };
  terminal.out(json ? formatJsonOutput(placeholder) : `${placeholder.token}\n`);
}
