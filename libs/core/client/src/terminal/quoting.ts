/** Quoting for the programs that read what the CLI writes: shells, ssh and systemd. */
import { errorMessage, quoteShellWord } from '@xylem/base';
import { windowsCommandLine, windowsMatchCommand, windowsSshCommand, withSlashes } from '@xylem/platform';
import { CommandError, STATUS } from './exit.ts';

const IS_WINDOWS = process.platform === 'win32';

/** Formats a command line for a POSIX shell, or on Windows for the user to paste into a terminal. */
export function shellCommand(words: readonly string[]): string {
  if (IS_WINDOWS) return windowsCommandLine(words);
  return words.map(quoteShellWord).join(' ');
}

/** Formats a command line for `ProxyCommand`, in which ssh expands `%` before running it. */
export function sshProxyCommand(words: readonly string[]): string {
  for (const word of words) assertOneLine(word);
  return IS_WINDOWS ? windowsSshCommand(words).replaceAll('%', '%%') : sshProxyArguments(words);
}

/** Formats further arguments for `ProxyCommand`. */
export function sshProxyArguments(words: readonly string[]): string {
  for (const word of words) assertOneLine(word);
  return shellCommand(words).replaceAll('%', '%%');
}

/**
 * Formats a command line for `Match exec "..."`. OpenSSH versions treat backslashes inside those quotes differently, so
 * the shell generates any quotes and backslashes.
 */
export function sshMatchCommand(words: readonly string[]): string {
  if (IS_WINDOWS) {
    try {
      return windowsMatchCommand(words);
    } catch (error) {
      throw new CommandError(STATUS.usage, `no SSH configuration was printed: ${errorMessage(error)}`, {
        cause: error,
      });
    }
  }
  const encode = (part: string): string =>
    /['"\\]/.test(part) ? `$(printf '\\${part.charCodeAt(0).toString(8).padStart(3, '0')}')` : sshProxyCommand([part]);
  return words.map((word) => (word.match(/['"\\]|[^'"\\]+/g) ?? ['']).map(encode).join('')).join(' ');
}

/**
 * Formats a path for `IdentityFile` or `UserKnownHostsFile`. Throws a CommandError if ssh cannot represent the
 * directory.
 *
 * @param name File in `directory`; ssh expands its tokens, such as `%h`.
 */
export function sshConfigPath(directory: string, name: string): string {
  assertOneLine(directory);
  if (directory.includes('${')) {
    const cause = 'ssh reads "${" as an environment variable and has no escape for it';
    throw new CommandError(STATUS.usage, `cannot use ${directory} with ssh: ${cause}; choose another --identity-dir`);
  }
  const path = IS_WINDOWS ? withSlashes(directory) : directory;
  return `"${path.replace(/["\\]/g, '\\$&').replaceAll('%', '%%')}/${name}"`;
}

/** Formats a command line for `ExecStart=`, as specified in systemd.service(5). */
export function systemdCommand(words: readonly string[]): string {
  return words
    .map((word, index) => {
      if (/^[\w@./:=-]+$/.test(word)) return word;
      assertOneLine(word);
      const escaped = word.replace(/["\\]/g, '\\$&').replaceAll('%', '%%');
      // Variables are expanded in the arguments, but not in the path of the executable.
      return `"${index === 0 ? escaped : escaped.replaceAll('$', () => '$$')}"`;
    })
    .join(' ');
}

function assertOneLine(word: string): void {
  if (!/[\n\r]/.test(word)) return;
  throw new CommandError(STATUS.usage, `cannot use ${JSON.stringify(word)}: it contains a line break; rename it`);
}
