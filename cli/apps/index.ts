// Commands for apps and their releases, status, logs and secrets. This index exports only the commands that sign and
// roll out releases. They are loaded on demand, because they import the schemas and archive libraries.

export { move } from './operate/move.ts'
export { restart } from './operate/operate.ts'
export { scale } from './operate/scale.ts'
export { deploy, rollback, start, stop, undeploy } from './stack/index.ts'
