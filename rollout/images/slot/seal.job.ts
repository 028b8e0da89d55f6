export { runTask as run } from './tree-tasks.ts'
