export * as registry from './gen/xylem/registry/v1/registry.ts';
export { RegistryServiceService as RegistryService } from './gen/xylem/registry/v1/registry.ts';
