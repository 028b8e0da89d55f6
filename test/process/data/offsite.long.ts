import { spawn } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit, webFleet, writeFiles } from '../deploy/fleet.ts'
import { PGBENCH, postgresApp, writesIn } from './postgres-app.ts'
import { processesOf, RARELY, sh, succeeds } from './support.ts'
import { missingFrom } from './write-client.ts'

const SECRETS = 'RESTIC_PASSWORD=a-long-password\nAWS_ACCESS_KEY_ID=backup\nAWS_SECRET_ACCESS_KEY=a-secret-key\n'

test.skipIf(lacks('restic', 'rclone', PGBENCH))(
  'when all hosts are lost, a new fleet restores PostgreSQL from S3, and so does restic alone',
  async () => {
    const [storage, port] = [await sandbox(), await freePort()]
    onTestFinished(storage.close)
    const s3 = writeFiles(join(storage.dir, 's3'), { 'backup.env': SECRETS })
    const server = spawn('rclone', ['serve', 's3', s3, `--addr=127.0.0.1:${port}`, '--auth-key=backup,a-secret-key'])
    server.stderr.resume()
    onTestFinished(() => void server.kill())
    await eventually('the S3 server', () => fetch(`http://127.0.0.1:${port}/`))
    const offsite = `s3:http://127.0.0.1:${port}/backups`

    async function newFleet() {
      const box = await sandbox()
      onTestFinished(box.close)
      const hosts = await webFleet(box, 1)
      await succeeds(hosts[0], 'secret', 'import', join(s3, 'backup.env'))
      const db = await postgresApp(box, hosts, 'db')
      expectExit(await db.deploy({ data: { ...RARELY, offsite } }), 0)
      return { host: hosts[0], db }
    }

    const lost = await newFleet()
    await lost.db.fill()
    const writes = await lost.db.underLoad(async () => {
      await expect.poll(() => lost.db.acknowledged.length, { timeout: 60_000 }).toBeGreaterThan(50)
      const before = [...lost.db.acknowledged]
      expect(await succeeds(lost.host, 'data', 'snapshot', 'db')).toContain('copied to the offsite repository')
      return before
    })
    lost.host.kill('SIGKILL')
    await lost.host.exited()
    await sh('kill -KILL $1 || :', processesOf(lost.host, 'db').join(' '))
    rmSync(lost.host.dir, { recursive: true, maxRetries: 5 })

    const restored = join(storage.dir, 'restored')
    const alone = 'export $(cat "$1"); restic --no-cache --repo "$2" restore latest --tag app=db --target "$3"'
    await sh(alone, join(s3, 'backup.env'), offsite, restored)
    expect(missingFrom(await writesIn(join(restored, 'apps/db')), writes)).toEqual([])

    const { host, db } = await newFleet()
    expect(await succeeds(host, 'data', 'restore', 'db', '--from', 'offsite')).toContain('db is healthy')
    expect(missingFrom(await db.writesOn(0), writes)).toEqual([])
  },
)
