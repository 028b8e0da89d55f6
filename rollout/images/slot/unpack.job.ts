export { unpack as run } from './unpack.ts'
