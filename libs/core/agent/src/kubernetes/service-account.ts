/** The pod's service account, with which the agent authenticates to the Kubernetes API server. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';

export interface KubernetesApiOptions {
  /** URL of the API server, such as `https://10.96.0.1:443`. */
  readonly server: string;
  /** Directory that holds the service account's `token`, `ca.crt` and `namespace` files. */
  readonly serviceAccountDir: string;
}

/** What a request needs to reach the API server and to authenticate as the service account. */
interface KubernetesCredentials {
  readonly server: URL;
  readonly ca: string;
  /** Value of the Authorization header. */
  readonly authorization: string;
}

/** Call it for each request, because the kubelet replaces the token every hour. */
export async function readKubernetesCredentials(options: KubernetesApiOptions): Promise<KubernetesCredentials> {
  const [ca, token] = await Promise.all([readServiceAccount(options, 'ca.crt'), readServiceAccount(options, 'token')]);
  return { server: new URL(options.server), ca, authorization: `Bearer ${token}` };
}

export async function readServiceAccount({ serviceAccountDir }: KubernetesApiOptions, file: string): Promise<string> {
  return (await readFile(join(serviceAccountDir, file), 'utf8')).trim();
}
