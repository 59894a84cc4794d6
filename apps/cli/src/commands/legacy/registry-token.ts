import type { Terminal } from '../../terminal/terminal.ts';

/** `tokens add --role registry`: prints a placeholder, so that a script that passes it to `registry join` continues. */
export function printRegistryToken(terminal: Terminal, json: boolean): void {
  terminal.note('warning: no token was created: a registry gets its certificates from the shared store\n');
  const placeholder = { token: 'not-needed', fingerprint: '', expiresAt: new Date().toISOString() };
  terminal.out(`${json ? JSON.stringify(placeholder, null, 2) : placeholder.token}\n`);
}
