/** The values from one configuration source (file, environment or flags) by key name, each with its origin. */
export type ConfigLayer = Map<string, { readonly value: unknown; readonly source: string }>;
