/**
 * The `Deployment` document, which identifies the deployment that the files are for and limits what applying them may
 * remove.
 */
import { TRUST_KEY, activeRoot, decodeTrust } from '@xylem/pki';
import type { resources as wire } from '@xylem/wire/admin';
import { stringify } from 'yaml';
import { RETIRED_ROOTS_PREFIX, decodeRetiredRoot } from '../certificates/ca/retired-roots.ts';
import type { StoreSnapshot } from './snapshot.ts';

export interface DeploymentDeclaration {
  readonly kind: 'Deployment';
  /** The address at which users log in. */
  readonly name?: string | undefined;
  readonly pin?: string | undefined;
  readonly owner?: string | undefined;
  readonly complete: boolean;
  /**
   * Limit on removals per run. It is a key in the file rather than a request field, because older registries reject
   * unknown keys but ignore unknown request fields.
   */
  readonly maxRemovals?: number | undefined;
}

export interface OwnDeployment {
  /** Empty if the registry does not know the address. */
  readonly name: string;
  /**
   * The pin of the active root CA, followed by the pins of the deployment's other current and former roots. Empty with
   * an external CA.
   */
  readonly pins: readonly string[];
}

export function identifyDeployment(snapshot: StoreSnapshot, name: string): OwnDeployment {
  const trust = decodeTrust(snapshot.get(TRUST_KEY) ?? '');
  const retired = [...snapshot.entries(RETIRED_ROOTS_PREFIX).values()].flatMap((text) => decodeRetiredRoot(text) ?? []);
  const roots = trust === undefined ? [] : [activeRoot(trust), ...trust.roots, ...retired];
  return { name, pins: roots.map(({ fingerprint }) => `sha256:${fingerprint}`) };
}

export function writeDeploymentFile({ name, pins: [pin] }: OwnDeployment, owner: string): wire.ResourceFile {
  const identity = stringify(
    { kind: 'Deployment', name: name || undefined, pin, owner: owner || undefined },
    { lineWidth: 0 },
  );
  const complete = '# xylem apply removes what is deleted from these files.\ncomplete: true\n';
  return { path: 'deployment.yaml', text: `---\n${identity}${complete}` };
}

/**
 * Returns an error message if the files are for another deployment. The pin takes precedence over the address, which
 * can change.
 */
export function findDeploymentMismatch({ name, pin }: DeploymentDeclaration, own: OwnDeployment): string | undefined {
  if (pin === undefined ? name === undefined || name === own.name : own.pins.includes(pin)) return undefined;
  const problem =
    name === undefined || name === own.name || own.name === ''
      ? `these files are for the deployment ${pin ?? name}, but this one has ${own.pins[0] ?? 'an external CA'}`
      : `these files are for the deployment ${name}, but this is ${own.name}`;
  return `${problem}; select their deployment with --profile, correct this document, or add --other-deployment to use the files here`;
}
