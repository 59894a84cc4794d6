import { chmodSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { deleteIdentity, makePrivateDirectory } from '@xylem/pki';
import { stringify } from 'yaml';

/** A component's files: a directory with config.yaml, ca.pem, cert.pem and key.pem, and a log file next to it. */
export interface ComponentFiles {
  readonly path: string;
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string };
  readonly config: string;
  readonly log: string;
}

/** Writes the deployment's files under one private directory. */
export class DeploymentFiles {
  readonly root: string;
  readonly #seen = new Set<string>();

  constructor(root: string) {
    makePrivateDirectory(root);
    this.root = root;
  }

  /** Prepares a component's directory, removing the log and credentials left by an earlier deployment. */
  component(name: string): ComponentFiles {
    const path = join(this.root, name);
    mkdirSync(path, { recursive: true, mode: 0o700 });
    // The log is outside the directory because the component watches the directory for changes.
    const log = `${path}.log`;
    // A restarted process keeps its log and credentials.
    if (!this.#seen.has(name)) {
      rmSync(log, { force: true });
      deleteIdentity(path);
    }
    this.#seen.add(name);
    return {
      path,
      tls: { ca: join(path, 'ca.pem'), cert: join(path, 'cert.pem'), key: join(path, 'key.pem') },
      config: join(path, 'config.yaml'),
      log,
    };
  }

  writeConfig(component: ComponentFiles, config: object): void {
    writeFileSync(component.config, stringify(config), { mode: 0o600 });
  }

  writeText(name: string, text: string): string {
    const path = join(this.root, name);
    writeFileSync(path, text, { mode: 0o600 });
    return path;
  }

  writeScript(name: string, text: string): string {
    const path = this.writeText(name, text);
    chmodSync(path, 0o700);
    return path;
  }
}
