export * as etcd from './gen/etcd/etcdserverpb/rpc.ts';
export * as mvcc from './gen/etcd/mvccpb/kv.ts';
