// `npm run bench -- NAME [FLAGS]` runs one benchmark. Without a name it runs the quick ones.
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'

const QUICK = ['cli', 'idle', 'members']
const ALL = [
  ...QUICK,
  'join',
  'serf',
  'rollout',
  'nomad',
  'fleet',
  'scale',
  'stream',
  'swarm',
  'delta',
  'deploy',
  'data',
  'move',
  'oci',
  'network',
  'metered',
  'metering',
  'logs',
  'sim',
]

const [name, ...flags] = process.argv.slice(2)
if (name !== undefined && !ALL.includes(name)) {
  console.error(`there is no benchmark ${name}; choose one of ${ALL.join(', ')}`)
  process.exit(2)
}
for (const each of name === undefined ? QUICK : [name]) {
  const script = join(import.meta.dirname, `${each}.ts`)
  const { status } = spawnSync(process.execPath, [...process.execArgv, script, ...flags], { stdio: 'inherit' })
  if (status !== 0) process.exit(status ?? 1)
}
