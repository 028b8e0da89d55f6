import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { imageTargetOf } from '../../../../cli/apps/deploy/image-facts.ts'
import { readDeployFile } from '../../../../cli/apps/file/file.ts'
import { withSource } from '../../../../cli/apps/file/source.ts'
import type { Context } from '../../../../cli/context.ts'
import { measure, openSource } from '../../../../cli/images/build/index.ts'
import { member } from '../../../daemon/api/http/fake/index.ts'
import { lacks } from '../../../support/needs.ts'
import { listingOf, sh, signal, slotOf, workspace } from '../../images/build/support.ts'

const ZIP = `mkdir -p in/com/example in/pkg in/BOOT-INF/lib; cd in
touch com/example/Main.class pkg/wsgi.py BOOT-INF/lib/a.jar
echo 'print("ran")' >__main__.py; zip -qr ../app.zip .; cd ..`

function contextOf(members: readonly object[] = []) {
  const warnings: string[] = []
  const terminal = { env: { FLEETCTL_BUILD_CACHE: 'off' }, stderr: { write: (text: string) => warnings.push(text) } }
  const client = { call: async () => ({ members }) }
  return { warnings, context: { signal, json: true, terminal, client } as unknown as Context }
}

function deployFile(dir: string, content: object) {
  writeFileSync(join(dir, 'deploy.yaml'), JSON.stringify({ name: 'shop', ...content }))
  return readDeployFile(dir)
}

async function deployed(dir: string, source: string, run: object) {
  const { context, warnings } = contextOf()
  return withSource(context, await deployFile(dir, { source, run }), { group: 'web' }, async measured => {
    const [part] = 'parts' in measured ? measured.parts : []
    if (part === undefined || !('tree' in part)) throw new Error('expected a tree')
    return { slot: await slotOf(part.tree), fields: measured.fields, warnings }
  })
}

describe.skipIf(lacks('zip', 'python3'))('zip-format sources', () => {
  test.each(['app.jar', 'app.war', 'app.ear', 'App.JAR', 'app.whl', 'app.pex', 'app.pyz'])(
    'deploys %s as a file without unpacking it',
    async name => {
      const dir = workspace(`${ZIP}; mkdir target; mv app.zip target/${name}`)
      const { slot, warnings } = await deployed(dir, `target/${name}`, { command: `run ${name}` })
      expect([listingOf(slot), warnings]).toEqual([[`644 ${name}`], []])
      sh(dir, `cmp target/${name} ${slot}/${name}`)
    },
  )

  test.each([
    ['app.jar', `printf '#!/bin/sh\\nexec python3 "$0"\\n'`],
    ['app.AppImage', 'cat /bin/true'],
  ])('deploys %s as an executable if it is a zip archive with a program prepended', async (name, prefix) => {
    const dir = workspace(`${ZIP}; { ${prefix}; cat app.zip; } >${name}`)
    const { slot } = await deployed(dir, name, { command: `./${name}` })
    expect(listingOf(slot)).toEqual([`755 ${name}`])
    sh(slot, `./${name}`)
  })

  test('unpacks a file with the .zip extension', async () => {
    const { slot, warnings } = await deployed(workspace(ZIP), 'app.zip', { command: 'python3 .' })
    expect([sh(slot, 'python3 .'), warnings]).toEqual(['ran\n', []])
  })

  test('rejects a truncated jar', async () => {
    const dir = workspace(`${ZIP}; head -c 500 app.zip >app.jar`)
    await expect(deployed(dir, 'app.jar', { command: 'java -jar app.jar' })).rejects.toThrow('damaged or incomplete')
  })

  test.each([
    { command: 'java -jar $PWD/app.jar' },
    { command: 'java -jar ./*.jar' },
    { command: 'java -cp .:app.jar com.example.Main' },
    { command: 'java com.example.Main', env: { CLASSPATH: 'app.jar' } },
  ])('does not unpack a jar that the run settings %j refer to', async run => {
    const { slot, warnings } = await deployed(workspace(`${ZIP}; mv app.zip app.jar`), 'app.jar', run)
    expect([listingOf(slot), warnings]).toEqual([['644 app.jar'], []])
  })

  test.each(['java com.example.Main', 'java -cp "BOOT-INF/lib/*" Other', 'gunicorn pkg.wsgi:app', 'python3 .'])(
    'unpacks a jar with a warning if the command "%s" needs the files inside it',
    async command => {
      const dir = workspace(`${ZIP}; cp app.zip app.jar`)
      const { fields, warnings } = await deployed(dir, 'app.jar', { command })
      const unpacked = await openSource(join(dir, 'app.zip'), { kind: 'tree' }, signal)
      expect(fields).toEqual((await measure(contextOf().context, unpacked).finally(unpacked.close)).fields)
      expect(warnings).toEqual([expect.stringMatching(/app\.jar is unpacked, because the command uses ".+" in it/)])
    },
  )

  test.each(['serve', 'serve --slot $FLEET_SLOT', 'java -jar $FLEET_SLOT/app.jar'])(
    'warns about a jar that the command "%s" does not use',
    async command => {
      const { slot, warnings } = await deployed(workspace(`${ZIP}; mv app.zip app.jar`), 'app.jar', { command })
      expect(listingOf(slot)).toEqual(['644 app.jar'])
      expect(warnings).toEqual([expect.stringMatching(/run\.command does not refer to it; .* \.zip name/)])
    },
  )
})

test.each([
  [{}, ['pi arm', 'down arm64', 'big amd64']],
  [{ placement: { hosts: ['big'] } }, ['big amd64']],
  [{ placement: { tags: { size: 'sm.*' } } }, ['pi arm']],
  [{ rollout: { select: { size: 'small' } } }, ['pi arm']],
])('selects image architectures from the hosts that match the settings %j', async (section, expected) => {
  const { context } = contextOf([
    member('pi', { group: 'web', features: ['agent:arm'], tags: { size: 'small' } }),
    member('down', { group: 'web', features: ['agent:arm64'], status: 'failed' }),
    member('big', { group: 'web', features: ['agent:x64'] }),
    member('gone', { group: 'web', features: ['agent:s390x'], status: 'left' }),
    member('silent', { group: 'web', features: [] }),
    member('db', { group: 'db', features: ['agent:ppc64'] }),
  ])
  const { hosts } = await imageTargetOf(
    context,
    await deployFile(workspace(), { source: 'docker://a', ...section }),
    'web',
  )
  expect(hosts.map(({ name, platform }) => `${name} ${platform.architecture}`)).toEqual(expected)
})
