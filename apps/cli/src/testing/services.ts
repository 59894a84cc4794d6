import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '@xylem/testkit/eventually';
import { startXylem } from './run.ts';

export interface ServiceProcess {
  /** Standard output and standard error so far. */
  output(): string;
  /** Resolves once the output contains `text`. */
  logged(text: string): Promise<void>;
}

/** Runs services as child processes, with their configuration files in one directory. */
export class ServiceProcesses {
  readonly #directory: string;
  readonly #stops: (() => Promise<unknown>)[] = [];

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Resolves when the service has started, and rejects if it exits first. */
  async start(service: 'registry' | 'root-proxy' | 'leaf-agent', config: object): Promise<ServiceProcess> {
    const file = join(this.#directory, `${service}-${this.#stops.length}.yaml`);
    writeFileSync(file, JSON.stringify({ ops: { listen: '127.0.0.1:0' }, ...config }));
    const child = startXylem([service, '--config', file, '--exit-on-stdin-end'], { HOME: this.#directory });
    const closed = once(child, 'close');
    this.#stops.push(() => {
      child.kill('SIGKILL');
      return closed;
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
    const logged = async (text: string): Promise<void> => {
      await eventually(text, () => child.exitCode !== null || output.includes(text), { describe: () => output });
      if (child.exitCode !== null) throw new Error(`${service} exited with status ${child.exitCode}: ${output}`);
    };
    await logged(service === 'leaf-agent' ? 'service.ready' : 'service.started');
    return { output: () => output, logged };
  }

  async stop(): Promise<void> {
    await Promise.all(this.#stops.map((stop) => stop()));
  }
}
