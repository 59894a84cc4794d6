import * as z from 'zod';

/** One configuration key, derived from the schema: `ops.listen` is `XYLEM_OPS_LISTEN` and `--ops-listen`. */
export interface ConfigKey {
  readonly path: readonly string[];
  /** Dotted name, such as `ops.listen`. */
  readonly name: string;
  /** Environment variable, such as `XYLEM_OPS_LISTEN`. */
  readonly variable: string;
  /** Flag without the leading dashes, such as `ops-listen`. */
  readonly flag: string;
  readonly type: 'string' | 'number' | 'boolean' | 'list' | 'structure';
  readonly description: string;
  /** Default value as shown by --help, if there is one. */
  readonly fallback: string | undefined;
  readonly required: boolean;
  /** Allowed values of an enumeration. */
  readonly choices: readonly string[];
  /** For the alias `drain.deadline`, the key that it sets: `drain.deadlineMs`. */
  readonly durationOf?: string;
  /** Whether only earlier releases documented the key. It is accepted, but hidden from --help. */
  readonly isOld?: boolean;
}

/** The subset of JSON Schema that zod generates for a configuration schema. */
interface JsonSchema {
  readonly type?: string | undefined;
  readonly properties?: Readonly<Record<string, JsonSchema>> | undefined;
  readonly required?: readonly string[] | undefined;
  readonly items?: JsonSchema | undefined;
  readonly enum?: readonly unknown[] | undefined;
  readonly const?: unknown;
  readonly anyOf?: readonly JsonSchema[] | undefined;
  readonly oneOf?: readonly JsonSchema[] | undefined;
  readonly default?: unknown;
  readonly description?: string | undefined;
}

const jsonSchema: z.ZodType<JsonSchema> = z.lazy(() =>
  z.object({
    type: z.string().optional(),
    properties: z.record(z.string(), jsonSchema).optional(),
    required: z.array(z.string()).optional(),
    items: jsonSchema.optional(),
    enum: z.array(z.unknown()).optional(),
    const: z.unknown().optional(),
    anyOf: z.array(jsonSchema).optional(),
    oneOf: z.array(jsonSchema).optional(),
    default: z.unknown().optional(),
    description: z.string().optional(),
  }),
);

/** Returns every key of a schema of nested objects, in schema order. */
export function configKeys(schema: z.ZodType): readonly ConfigKey[] {
  const root = jsonSchema.parse(z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any', reused: 'inline' }));
  return collect(root, [], true);
}

/** Returns a key that the schema does not have. */
export function bareKey(name: string, type: ConfigKey['type']): ConfigKey {
  const path = name.split('.');
  const names = { path, name, variable: toEnvVariable(path), flag: toFlagName(path) };
  return { ...names, type, description: '', fallback: undefined, required: false, choices: [] };
}

function collect(schema: JsonSchema, path: readonly string[], required: boolean): ConfigKey[] {
  const object = asObject(schema);
  if (object?.properties !== undefined) {
    return Object.entries(object.properties).flatMap(([name, child]) => {
      return collect(child, [...path, name], required && object.required?.includes(name) === true);
    });
  }
  return [
    {
      path,
      name: path.join('.'),
      variable: toEnvVariable(path),
      flag: toFlagName(path),
      type: inferKeyType(schema),
      description: schema.description ?? '',
      fallback: schema.default === undefined ? undefined : formatDefault(schema.default),
      required: required && schema.default === undefined,
      choices: (schema.enum ?? (schema.const === undefined ? [] : [schema.const])).map(String),
    },
  ];
}

/** Returns the schema if it is an object. A union of objects is merged into one object with all their keys. */
function asObject(schema: JsonSchema): JsonSchema | undefined {
  if (schema.type === 'object') return schema;
  const variants = schema.anyOf ?? schema.oneOf ?? [];
  if (variants.length === 0 || variants.some((variant) => variant.type !== 'object')) return undefined;
  const properties: Record<string, JsonSchema> = {};
  for (const variant of variants) {
    for (const [name, child] of Object.entries(variant.properties ?? {})) {
      const known = properties[name];
      properties[name] =
        known?.const === undefined || child.const === undefined
          ? (known ?? child)
          : { ...known, const: undefined, enum: [...(known.enum ?? [known.const]), child.const] };
    }
  }
  const required = Object.keys(properties).filter((name) =>
    variants.every((variant) => variant.required?.includes(name)),
  );
  return { type: 'object', properties, required };
}

function inferKeyType(schema: JsonSchema): ConfigKey['type'] {
  switch (schema.type) {
    case 'number':
    case 'integer':
      return 'number';
    case 'boolean':
      return 'boolean';
    case 'array':
      return schema.items?.type === 'object' ? 'structure' : 'list';
    case 'object':
      return 'structure';
    default:
      return 'string';
  }
}

function formatDefault(value: unknown): string {
  if (Array.isArray(value)) return value.map(String).join(',');
  return typeof value === 'string' ? value : JSON.stringify(value);
}

export function toEnvVariable(path: readonly string[]): string {
  return `XYLEM_${path.map(snakeCase).join('_')}`;
}

export function toFlagName(path: readonly string[]): string {
  return path.map(kebabCase).join('-');
}

function snakeCase(name: string): string {
  return name.replace(/([a-z0-9])([A-Z])/g, '$1_$2').toUpperCase();
}

function kebabCase(name: string): string {
  return name.replace(/([a-z0-9])([A-Z])/g, '$1-$2').toLowerCase();
}
