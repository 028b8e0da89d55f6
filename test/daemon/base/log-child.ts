// A child process for log.test.ts. It logs a few lines and then kills itself, so any buffered output is lost.
import { createLog } from '../../../daemon/base/log.ts'
import { FleetError } from '../../../protocol/index.ts'

const [level, format] = process.argv.slice(2)
const { log } = await createLog(level!, format as 'json' | 'pretty')
log.debug({ layer: 'app' }, 'a detail')
log.info({ layer: 'app' }, 'fleetd ready')
log.child({ layer: 'web' }).error({ err: new FleetError('no-space', 'the disk is full') }, 'it failed')
process.kill(process.pid, 'SIGKILL')
