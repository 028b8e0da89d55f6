import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readDeployFile } from '../../../../cli/apps/file/file.ts'
import { addFiles, changedFiles, fileChangeLines, withFiles } from '../../../../cli/apps/file/mounted-files.ts'
import type { Context } from '../../../../cli/context.ts'
import type { Measured } from '../../../../cli/images/build/index.ts'
import { type Manifest, runSettingsOf, sha256 } from '../../../../protocol/index.ts'
import { listingOf, sh, signal, slotOf, workspace } from '../../images/build/support.ts'

const PROJECT = 'mkdir -p site/css; echo a >site/index.html; echo b >site/css/main.css; echo c >nginx.conf'

async function resolved(dir: string, run: object, { cache = workspace('true'), ...more } = {}) {
  writeFileSync(join(dir, 'deploy.yaml'), JSON.stringify({ name: 'web', source: 'docker://nginx:1', run, ...more }))
  const warnings: string[] = []
  const terminal = { env: { XDG_CACHE_HOME: cache }, stderr: { write: (text: string) => warnings.push(text) } }
  const context = { signal, json: true, terminal } as unknown as Context
  const file = await withFiles(context, await readDeployFile(dir))
  return { context, file, warnings, running: { release: { run: file.written } } as Manifest }
}

test('the settings of a release follow the content and executable bits of its files, and not their times', async () => {
  const run = { files: ['./site:/srv', './nginx.conf:/etc/nginx.conf:ro'] }
  const writtenAfter = async (change: string) => (await resolved(workspace(`${PROJECT}; ${change}`), run)).file.written
  const written = await writtenAfter('true')
  expect(runSettingsOf({ run: written } as never).files).toEqual([
    { source: 'site', target: '/srv', digest: expect.any(String) },
    { source: 'nginx.conf', target: '/etc/nginx.conf', digest: expect.any(String) },
  ])
  expect(await writtenAfter('touch -d 2001-01-01 nginx.conf site site/*; chmod g+w nginx.conf site/*')).toEqual(written)
  for (const change of ['chmod +x nginx.conf', 'echo z >site/index.html', 'mkdir site/empty'])
    expect(await writtenAfter(change), change).not.toEqual(written)
})

test('a release without files has no key that an older daemon would refuse', async () => {
  expect((await resolved(workspace('true'), { files: [] })).file.written).toEqual({})
})

test('a mounted directory lacks .git, .env, the deploy file, excluded files and what other mounts hide', async () => {
  const dir = workspace('mkdir .git node_modules; touch .git/HEAD .env node_modules/a app.js app.log')
  const files = [{ source: '.', target: '/app', exclude: ['*.log'] }]
  const { file, warnings } = await resolved(dir, { files, volumes: ['/app/node_modules'] })
  expect(listingOf(await slotOf(file.mounted[0]!.part.tree)).filter(line => line.includes('source/'))).toEqual([
    expect.stringMatching(/source\/app\.js$/),
  ])
  expect(warnings).toEqual([expect.stringContaining('".env": left out')])
})

test('a source that is mounted twice is one more blob of the image', async () => {
  const { file } = await resolved(workspace(PROJECT), { files: ['./site:/a', './site:/b'] })
  const [layer, { digest, part }] = [sha256(Buffer.from('layer')), file.mounted[0]!]
  const fields = { kind: 'oci', blobs: [[layer, 5]] }
  const image = { fields, parts: [{ refs: [{ digest: layer, length: 5 }] }] } as unknown as Measured
  const bytes = Buffer.alloc(part.tree.size)
  part.tree.read(bytes, 0)
  expect(digest).toBe(sha256(bytes))
  expect(addFiles(image, file).fields).toMatchObject({
    size: 5 + bytes.length,
    blobs: [
      [layer, 5],
      [digest, bytes.length],
    ],
  })
})

test('changes are listed by path if this computer packed the running release, and else by mount', async () => {
  const [dir, cache] = [workspace(PROJECT), workspace('true')]
  const { running } = await resolved(dir, { files: ['./site:/srv', './nginx.conf:/old'] }, { cache })
  sh(dir, 'echo z >site/index.html; mv site/css/main.css site/css/new.css')
  const linesWith = async (options: { cache?: string }) => {
    const { context, file } = await resolved(dir, { files: ['./site:/srv'] }, options)
    return fileChangeLines(await changedFiles(context, file, running))
  }
  expect(await linesWith({ cache })).toEqual([
    '- site/css/main.css (mounted at /srv)',
    '+ site/css/new.css (mounted at /srv)',
    '~ site/index.html (mounted at /srv)',
    '- nginx.conf (mounted at /old)',
  ])
  expect(await linesWith({})).toEqual(['~ site (mounted at /srv)', '- nginx.conf (mounted at /old)'])
})

test.each([
  [{ files: ['./gone:/a'] }, /deploy.yaml:1.*cannot mount .\/gone: there is no file or directory/],
  [{ files: ['./site:/a:rw'] }, /expected ".\/PATH:\/TARGET"/],
  [{ files: ['./site:a'] }, /expected an absolute path/],
  [{ files: [{ source: 'site', secret: 'A', target: '/a' }] }, /exactly one of source, content and secret/],
  [{ files: [{ content: 'a' }] }, /expected a target/],
  [{ files: [{ source: 'site', target: '/a', volume: 'a/../../b' }] }, /without "." or ".."/],
  [{ files: [{ source: 'site', target: '/a', mode: '4755' }] }, /octal permissions/],
  [{ volumes: ['a:/a'], sharedVolumes: ['a'] }, /only the apps of a stack share volumes/],
])('%j is refused', async (run, message) => {
  await expect(resolved(workspace(PROJECT), run)).rejects.toThrow(message)
})
