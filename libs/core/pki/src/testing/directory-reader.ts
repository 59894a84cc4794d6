import { errorMessage } from '@xylem/base';
import { readIdentityDirectory } from '../credentials/identity-directory.ts';
import { fileTlsSource } from '../credentials/tls-source.ts';
import { join } from 'node:path';

/** Child process that reads an identity directory in a loop until it receives a message, then reports the results. */
const [, , directory = ''] = process.argv;
const files = { ca: join(directory, 'ca.pem'), cert: join(directory, 'cert.pem'), key: join(directory, 'key.pem') };
const problems: string[] = [];
const generations = new Set<number>();
let reads = 0;

function read(): void {
  try {
    generations.add(readIdentityDirectory(directory).facts.generation);
    fileTlsSource(files).close();
    reads += 1;
  } catch (error) {
    problems.push(errorMessage(error));
  }
}

const loop = setInterval(read, 0);
process.once('message', () => {
  clearInterval(loop);
  process.send?.({ problems, reads, generations: generations.size });
  process.disconnect?.();
});
process.send?.('reading');
