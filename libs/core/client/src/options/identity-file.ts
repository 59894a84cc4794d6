import { CODE_FENCE, CODE_FENCE_PROBLEM } from '@xylem/base';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { readInputFile } from '../terminal/text-file.ts';

/** Reads private age keys from a file. Error messages never quote the file's content, because it is secret. */
export async function readIdentityFile(
  file: string,
  isAgeIdentity: (text: string) => Promise<boolean>,
): Promise<readonly string[]> {
  const refuse = (problem: string): CommandError => new CommandError(STATUS.usage, `--identity ${file}: ${problem}`);
  const keys: string[] = [];
  for (const [index, line] of readInputFile(file)
    .split(/\r\n|\r|\n/)
    .map((each) => each.trim())
    .entries()) {
    if (line === '' || line.startsWith('#')) continue;
    if (CODE_FENCE.test(line)) throw refuse(`line ${index + 1}: ${CODE_FENCE_PROBLEM}`);
    if (line.startsWith('age1')) throw refuse('this is a public key; give the file that age-keygen wrote');
    if (/^(?:age-encryption\.org|-----BEGIN AGE)/.test(line))
      throw refuse('the file is encrypted; run: age --decrypt FILE | xylem ... --identity -');
    if (!(await isAgeIdentity(line)))
      throw refuse(`line ${index + 1} is not a valid private age key; give the file that age-keygen wrote`);
    keys.push(line);
  }
  if (keys.length === 0) throw refuse('the file holds no key; give the file that age-keygen wrote');
  return keys;
}
