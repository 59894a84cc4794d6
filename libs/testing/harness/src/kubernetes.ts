/** Runs a real Kubernetes API server with RBAC on its own etcd. No kubelet runs, so pods are never started. */
import { execFile, spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { freeAddress, guardChild, findDownload, startEtcd } from '@xylem/testkit';
import type { EtcdProcess } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { stringify } from 'yaml';

const SERVER = 'conda:kubernetes-server=1.34.3';
const CLIENT = 'conda:kubernetes-client=1.34.3';
const HELM = 'conda:kubernetes-helm=4.2.0';
const POLL_MS = 500;

export interface KubernetesServerOptions {
  /** Flags for kube-apiserver, without the leading hyphens, which are added to or replace the defaults. */
  readonly flags?: Readonly<Record<string, string>>;
}

/** A running API server. The first start downloads the programs from conda-forge, so use it only in extended tests. */
export class KubernetesServer {
  readonly directory = mkdtempSync(join(tmpdir(), 'xylem-kubernetes-'));
  /** The kubeconfig of an administrator. */
  readonly kubeconfig = join(this.directory, 'kubeconfig');
  /** The PEM file against which the server's certificate is verified. */
  readonly caFile = join(this.directory, 'certificates', 'apiserver.crt');
  readonly url: string;
  readonly kubectlPath: string;
  readonly #serverPath: string;
  readonly #etcd: EtcdProcess;
  readonly #flags: Readonly<Record<string, string>>;
  #child: ChildProcess | undefined;

  private constructor(etcd: EtcdProcess, address: string, bin: readonly [string, string], flags: object) {
    this.#etcd = etcd;
    // A server that listens on all addresses has localhost in its certificate instead of the loopback address.
    this.url = `https://${'bind-address' in flags ? address.replace('127.0.0.1', 'localhost') : address}`;
    this.#serverPath = join(bin[0], 'kube-apiserver');
    this.kubectlPath = join(bin[1], 'kubectl');
    const [key, tokens, token] = [join(this.directory, 'accounts.pem'), join(this.directory, 'tokens'), randomUUID()];
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2_048 });
    writeFileSync(key, privateKey.export({ type: 'pkcs1', format: 'pem' }));
    writeFileSync(tokens, `${token},admin,1,system:masters\n`);
    const kubeconfig = {
      clusters: [{ name: 'test', cluster: { server: this.url, 'certificate-authority': this.caFile } }],
      users: [{ name: 'test', user: { token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      'current-context': 'test',
    };
    writeFileSync(this.kubeconfig, stringify(kubeconfig), { mode: 0o600 });
    this.#flags = {
      'etcd-servers': etcd.endpoint,
      'bind-address': '127.0.0.1',
      'secure-port': new URL(this.url).port,
      'cert-dir': join(this.directory, 'certificates'),
      'token-auth-file': tokens,
      'authorization-mode': 'RBAC',
      'service-cluster-ip-range': '10.96.0.0/16',
      'service-account-issuer': 'https://kubernetes.test',
      'service-account-key-file': key,
      'service-account-signing-key-file': key,
      'disable-admission-plugins': 'ServiceAccount',
      ...flags,
    };
  }

  /** Downloads all programs in advance, for a script that then leaves the network. */
  static async downloadPrograms(): Promise<void> {
    for (const spec of [SERVER, CLIENT, HELM]) await findDownload(spec);
  }

  /** Starts etcd and the API server, and resolves when the server is ready. */
  static async start({ flags = {} }: KubernetesServerOptions = {}): Promise<KubernetesServer> {
    const serverBin = await findDownload(SERVER);
    const clientBin = await findDownload(CLIENT);
    const server = new KubernetesServer(await startEtcd(), await freeAddress(), [serverBin, clientBin], flags);
    await server.restart().catch(async (error: unknown) => {
      await server.close();
      throw error;
    });
    return server;
  }

  /** Kills the API server if it is running, starts it on the same address and data, and waits until it is ready. */
  async restart(): Promise<void> {
    await this.kill();
    const log = openSync(join(this.directory, 'apiserver.log'), 'a');
    const args = Object.entries(this.#flags).map(([name, value]) => `--${name}=${value}`);
    const child = spawn(this.#serverPath, args, { stdio: ['ignore', log, log] });
    this.#child = child;
    guardChild(child, this.directory);
    let cause: unknown;
    for (const end = performance.now() + LONG_WAIT_MS; performance.now() < end; await delay(POLL_MS)) {
      if (child.exitCode !== null) break;
      try {
        await this.kubectl('get', '--raw=/readyz');
        return;
      } catch (error) {
        cause = error;
      }
    }
    throw new Error(`the Kubernetes API server did not become ready (exit status ${child.exitCode})`, { cause });
  }

  /** Kills the API server and keeps its data. */
  async kill(): Promise<void> {
    const child = this.#child;
    if (child?.exitCode !== null || child.signalCode !== null) return;
    child.ref();
    child.kill('SIGKILL');
    await once(child, 'exit');
  }

  /** Runs kubectl as an administrator and returns its output. Rejects if it fails. */
  kubectl(...args: readonly string[]): Promise<string> {
    return this.#run(this.kubectlPath, args);
  }

  /** Runs Helm as an administrator and returns its output. Rejects if it fails. */
  async helm(...args: readonly string[]): Promise<string> {
    return this.#run(await this.helmPath(), args);
  }

  async helmPath(): Promise<string> {
    return join(await findDownload(HELM), 'helm');
  }

  /** Creates or updates objects. */
  async apply(...items: readonly object[]): Promise<void> {
    const file = join(this.directory, `${randomUUID()}.json`);
    writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
    await this.kubectl('apply', '--validate=false', '--filename', file);
  }

  /** Writes the files that Kubernetes mounts into a pod of an existing service account, and returns their directory. */
  async mountServiceAccount(namespace: string, name: string): Promise<string> {
    const directory = join(this.directory, 'accounts', namespace, name);
    mkdirSync(directory, { recursive: true });
    copyFileSync(this.caFile, join(directory, 'ca.crt'));
    writeFileSync(join(directory, 'namespace'), namespace);
    writeFileSync(join(directory, 'token'), await this.kubectl('create', 'token', name, '--namespace', namespace));
    return directory;
  }

  /** Stops all processes and removes their files. */
  async close(): Promise<void> {
    await this.kill();
    await this.#etcd.dispose();
    rmSync(this.directory, { recursive: true, force: true });
  }

  async #run(program: string, args: readonly string[]): Promise<string> {
    const env = { HOME: this.directory, KUBECONFIG: this.kubeconfig };
    return (await promisify(execFile)(program, args, { env, timeout: LONG_WAIT_MS })).stdout;
  }
}
