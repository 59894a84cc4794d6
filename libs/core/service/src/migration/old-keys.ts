/** Converts the configuration keys of earlier releases at load. Configuration files are stored data, so all keep loading. */
import type { ConfigKey } from '../config/key.ts';
import type { ConfigLayer } from '../config/layer.ts';
import type { ConfigProblem } from '../config/problem.ts';

/** A key without `renamedTo`, `addedTo` or `isKept` is ignored. */
interface OldKey {
  /** Whether the schema still has the key, which then takes effect. */
  readonly isKept?: boolean;
  readonly type?: ConfigKey['type'];
  readonly renamedTo?: string;
  /** The list that receives the value. */
  readonly addedTo?: string;
  /** Defaults of other old keys that apply if this key is set. */
  readonly implies?: Readonly<Record<string, string>>;
  /** If set, any other value is an error, because it turned on something insecure. */
  readonly harmless?: readonly unknown[];
  /** The warning or error, which follows the key's name. */
  readonly advice?: string;
}

export type OldKeys = Readonly<Record<string, OldKey>>;

/** Every root proxy of 0.1 had a `tunnel` key, and opened these ports by default. */
const PORTS_OF_0_1 = { 'access.listen': '0.0.0.0:7202', 'frontDoor.listen': '127.0.0.1:7280' };
const KEEP_PORTS = 'when you remove the tunnel keys, add ports 7202 and 7280 to extraListen if clients still use them';
const NO_JOIN = 'is ignored: a registry gets its certificates from the store; remove the key';

export const OLD_KEYS: Readonly<Record<'agent' | 'rootProxy' | 'registry', OldKeys>> = {
  agent: { steering: { advice: 'is ignored; remove the key' } },
  rootProxy: {
    'tunnel.listen': { renamedTo: 'listen', implies: PORTS_OF_0_1, advice: `is now listen; ${KEEP_PORTS}` },
    'tunnel.advertise': { implies: PORTS_OF_0_1, advice: `is ignored in favour of peer.advertise; ${KEEP_PORTS}` },
    // No warning, because `xylem server` wrote this key itself up to 0.8.
    'access.listen': { addedTo: 'extraListen' },
    'frontDoor.listen': { addedTo: 'extraListen', advice: 'is now an entry of extraListen; move it there' },
    'frontDoor.anonymous': {
      harmless: ['never'],
      advice:
        'is about anonymous dials, which were removed for security; remove the key, and give each client a user (xylem users add, xylem login)',
    },
    claimsPerProxy: { type: 'number', advice: 'is ignored; remove the key' },
    generation: { type: 'number', advice: 'is ignored; remove the key' },
  },
  registry: {
    'identity.dir': { advice: NO_JOIN },
    'identity.tokenFile': { advice: NO_JOIN },
    'identity.enrol': { type: 'list', advice: NO_JOIN },
    'authority.dir': {
      isKept: true,
      advice: 'is read only to migrate the CA key; remove the key after the first successful start',
    },
    'grants.requireSigned': { isKept: true },
    'grants.offlineMs': {
      type: 'number',
      harmless: [0],
      advice:
        'is about standing grants, which were removed for security; remove the key: agents authorize dials themselves for 15 minutes without a registry',
    },
    'store.listen': {
      harmless: [],
      advice:
        'was removed for security: the embedded store accepts no connections; remove the key, and use etcd if several registries share a store',
    },
  },
};

/** Merges the layers and converts their old keys. A later layer wins, whether it uses a key's old or current name. */
export function mergeLayers(
  layers: readonly ConfigLayer[],
  oldKeys: OldKeys,
): { readonly layer: ConfigLayer; readonly warnings: readonly string[]; readonly problems: readonly ConfigProblem[] } {
  const layer: ConfigLayer = new Map();
  for (const each of layers) {
    for (const [name, setting] of each) {
      layer.set(name, setting);
      const renamedTo = oldKeys[name]?.renamedTo;
      if (renamedTo !== undefined && !each.has(renamedTo)) layer.set(renamedTo, setting);
    }
  }
  const warnings: string[] = [];
  const problems: ConfigProblem[] = [];
  for (const [name, { value, source }] of layer) {
    const { harmless, advice } = oldKeys[name] ?? {};
    if (advice === undefined) continue;
    if (harmless?.includes(value) === false) problems.push({ key: name, source, detail: advice });
    else warnings.push(`${name} (${source}) ${advice}`);
  }
  const implied = Object.entries(oldKeys).flatMap(([name, { implies = {} }]) =>
    layer.has(name) ? Object.entries(implies) : [],
  );
  for (const [name, value] of implied) if (!layer.has(name)) layer.set(name, { value, source: 'default' });
  for (const [name, { addedTo, isKept }] of Object.entries(oldKeys)) {
    const setting = layer.get(name);
    if (isKept !== true) layer.delete(name);
    if (addedTo === undefined || setting === undefined) continue;
    const list = layer.get(addedTo) ?? { value: [], source: setting.source };
    layer.set(addedTo, { ...list, value: [...new Set([list.value, setting.value].flat())] });
  }
  return { layer, warnings, problems };
}
