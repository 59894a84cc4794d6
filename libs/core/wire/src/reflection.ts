export * as reflection from './gen/grpc/reflection/v1/reflection.ts';
export { descriptors } from './gen/descriptors.ts';
