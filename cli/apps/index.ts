// Apps: their releases, status, logs and secrets. This index has the commands that sign and roll out releases. They
// need the schemas and archive formats, so they are loaded on demand.
export { deploy } from './deploy.ts'
export { restart, rollback, undeploy } from './operate.ts'
export { scale } from './scale.ts'
