import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { nameServersIn, withoutResolver, withResolver } from '../../../../daemon/host/resolver/resolv-conf.ts'
import { ResolvFile } from '../../../../daemon/host/resolver/resolv-file.ts'

const SOON = { timeout: 20_000, interval: 20 }
const settings = (text: string): string[] => text.split('\n').filter(line => /^\w/.test(line))

test.each([
  '',
  'nameserver 192.0.2.1',
  '# from DHCP\nsearch example.com\nnameserver 192.0.2.1\nnameserver fe80::1%eth0\n\n',
  'nameserver 192.0.2.1\r\noptions rotate\r\n',
  'options timeout:1 rotate attempts:3\nnameserver 192.0.2.1\noptions\trotate',
])("adds fleetd's resolver once, as the first nameserver in %j, and restores the text on removal", text => {
  const changed = withResolver(text)
  expect(settings(changed)[0]).toBe('nameserver 169.254.53.53')
  expect(settings(changed).join()).not.toContain('rotate')
  expect(nameServersIn(changed)).toEqual(nameServersIn(text))
  expect(withResolver(changed)).toBe(changed)
  expect(withoutResolver(changed)).toBe(text)
})

test("does not modify a resolv.conf that points to systemd-resolved's stub", () => {
  const text = 'nameserver 127.0.0.53\noptions edns0 trust-ad\n'
  expect(withResolver(text)).toBe(text)
})

test("omits the resolver's own addresses and invalid nameserver lines from the upstream servers", () => {
  const text = 'nameserver 169.254.53.53\nnameserver 127.0.0.153\nnameserver dns.example\n#nameserver 192.0.2.9\n'
  expect(nameServersIn(`${text}nameserver\t192.0.2.1 # router\n`)).toEqual(['192.0.2.1'])
  expect(nameServersIn(text)).toEqual(['127.0.0.1'])
})

test.each(['a file', 'a link'])(
  're-adds the resolver when resolv.conf is %s and gets rewritten or replaced',
  async kind => {
    const dir = mkdtempSync(join(tmpdir(), 'fleetd-resolv-'))
    const path = join(dir, 'resolv.conf')
    const target = kind === 'a link' ? join(dir, 'run/generated') : path
    mkdirSync(join(dir, 'run'))
    writeFileSync(target, 'nameserver 192.0.2.1\n')
    if (target !== path) symlinkSync(target, path)
    const errors: unknown[] = []
    const file = new ResolvFile(path, error => errors.push(error))
    onTestFinished(() => {
      file.stop()
      rmSync(dir, { recursive: true })
    })
    const untilBefore = async (server: string): Promise<void> => {
      const wanted = ['nameserver 169.254.53.53', `nameserver ${server}`]
      await expect.poll(() => settings(readFileSync(path, 'utf8')), SOON).toEqual(wanted)
      expect(file.nameServers()).toEqual([server])
    }
    file.start()
    await untilBefore('192.0.2.1')
    writeFileSync(target, 'nameserver 192.0.2.2\n')
    await untilBefore('192.0.2.2')
    writeFileSync(`${target}.new`, 'nameserver 192.0.2.3\n')
    renameSync(`${target}.new`, target)
    await untilBefore('192.0.2.3')
    file.stop()
    expect(readFileSync(path, 'utf8')).toBe('nameserver 192.0.2.3\n')
    expect([lstatSync(path).isSymbolicLink(), errors]).toEqual([kind === 'a link', []])
  },
)
