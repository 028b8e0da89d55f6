import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { driverOf, image, never, server } from './support.ts'

// A minimal daemon that runs one driver until a test kills the process. Arguments: directory, configuration and action.
const [directory, config, task] = process.argv.slice(2) as [string, string, 'run' | 'stage']
const driver = driverOf(directory, JSON.parse(config))
await driver.start()
if (task === 'run') {
  await driver.stage({ digest: image('v1') }, server('v1'), never)
  await driver.flip(image('v1'), never)
  console.log(`pid ${driver.state().pid}`)
} else {
  await driver.stage(
    { digest: image('v2') },
    async target => {
      await writeFile(join(target, 'half'), 'of it')
      console.log('staging')
      await new Promise(() => undefined)
    },
    never,
  )
}
setInterval(() => undefined, 1_000)
