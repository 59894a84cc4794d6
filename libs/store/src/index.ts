export { openEmbeddedStore } from './embedded/store.ts';
export type { EtcdTls } from './etcd/endpoints.ts';
export { openEtcdStore, openToStrangers } from './etcd/store.ts';
export { checkStoreFormat, FORMAT_KEY, STORE_FORMAT, StoreFormatError } from './format.ts';
export type { RecordStore, StoreClient, StoreNews } from './port.ts';
export { takeOverEmbeddedStore } from './take-over.ts';
