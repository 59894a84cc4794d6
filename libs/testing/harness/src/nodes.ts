import { writeFileSync } from 'node:fs';
import type { HostTools } from './config.ts';
import type { DeploymentFiles } from './files.ts';
import { CLOSED_PORT, ECHO_PORT, HTTP_PORT, LEAVES, PORT, SSH_PORT, harnessProgramPath } from './layout.ts';
import type { Leaf } from './layout.ts';
import type { PortAllocator } from './ports.ts';
import { prepareSshd, writeSshClient } from './ssh.ts';
import type { SshNode } from './ssh.ts';

interface NodeProgram {
  readonly name: string;
  /** Command-line arguments for Node.js. */
  readonly args: readonly string[];
  /** Whether the program logs `service.ready` once it is ready. */
  readonly announces: boolean;
}

/** A record rule covers every node that leads to the same port, so `vault` has its own. */
type DemoSshd = SshNode & { readonly address: string; readonly vaultAddress: string };

interface LeafAddresses {
  readonly http: string;
  readonly echo: string;
  /** An address with no listener, which simulates a service that is down. */
  readonly closed: string;
}

/**
 * The servers behind the firewall. Each leaf cluster has `web` and `echo`. If OpenSSH is installed, `berlin` also has
 * an sshd, which is reachable as `vault` too.
 */
export class DemoNodes {
  readonly #addresses: ReadonlyMap<Leaf, LeafAddresses>;
  readonly #ssh: DemoSshd | undefined;

  private constructor(addresses: ReadonlyMap<Leaf, LeafAddresses>, ssh: DemoSshd | undefined) {
    this.#addresses = addresses;
    this.#ssh = ssh;
  }

  static async prepare(files: DeploymentFiles, ports: PortAllocator, tools: HostTools): Promise<DemoNodes> {
    const addresses = new Map<Leaf, LeafAddresses>();
    let preferred: number = PORT.nodeBase;
    for (const leaf of LEAVES) {
      const [http, echo, closed] = [
        await ports.address(preferred),
        await ports.address(preferred + 1),
        await ports.address(preferred + 2),
      ];
      addresses.set(leaf, { http, echo, closed });
      preferred += 10;
    }
    const [address, vaultAddress] = [await ports.address(preferred), await ports.address(preferred + 1)];
    const ssh = await prepareSshd(tools, files.component('ssh'), files, [address, vaultAddress]);
    return new DemoNodes(addresses, ssh === undefined ? undefined : { ...ssh, address, vaultAddress });
  }

  /** Names of nodes with an SSH server. */
  get sshNames(): readonly string[] {
    return this.#ssh === undefined ? [] : ['web.berlin', 'vault.berlin'];
  }

  /** Path of the private key that the SSH server accepts. */
  get userKey(): string | undefined {
    return this.#ssh?.userKey;
  }

  /** Configures the SSH server to accept certificates from these CAs. */
  trust(authorities: readonly string[]): void {
    if (this.#ssh !== undefined) writeFileSync(this.#ssh.authorities, `${authorities.join('\n')}\n`, { mode: 0o600 });
  }

  programs(): readonly NodeProgram[] {
    const programs = [...this.#addresses].map(([leaf, { http, echo }]) => {
      const args = [harnessProgramPath('processes/nodes.ts'), '--http', http, '--echo', echo, '--name', leaf];
      return { name: `${leaf}/nodes`, args, announces: true };
    });
    const ssh = this.#ssh;
    if (ssh === undefined) return programs;
    const args = [harnessProgramPath('processes/guard.ts'), ssh.sshd, '-D', '-e', '-f', ssh.configFile];
    return [...programs, { name: 'berlin/sshd', args, announces: false }];
  }

  /** Returns the `nodes` section of an agent's configuration. */
  nodeConfig(leaf: Leaf): readonly object[] {
    const addresses = this.#addresses.get(leaf);
    if (addresses === undefined) return [];
    const { address = '', vaultAddress } = (leaf === 'berlin' && this.#ssh) || {};
    const ssh = (): readonly object[] => (address === '' ? [] : [{ port: SSH_PORT, address }]);
    const http = { port: HTTP_PORT, address: addresses.http };
    return [
      { name: 'web', ports: [...ssh(), http, { port: CLOSED_PORT, address: addresses.closed }] },
      { name: 'echo', ports: [{ port: ECHO_PORT, address: addresses.echo }] },
      ...(address === '' ? [] : [{ name: 'vault', ports: [{ port: SSH_PORT, address: vaultAddress }] }]),
    ];
  }

  writeSshClient(files: DeploymentFiles, xylem: string): string | undefined {
    return this.#ssh === undefined ? undefined : writeSshClient(files, this.#ssh, 'web.berlin', xylem);
  }
}
