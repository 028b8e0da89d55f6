import { expect, it } from 'vitest'
import { resolveUser } from '../../../../../daemon/host/drivers/container/user.ts'

const FILES = {
  '/etc/passwd': '# users\n\nroot:x:0:0::/:\n  app:x:1234:2345::/:\r\napp:x:9:9::/:\n77:x:5:6::/:\nshort:x:8\n',
  '/etc/group': 'root:x:0:\nstaff:x:50:app\n60:x:61:\n',
}

it.each([
  ['', 0, 0],
  ['app', 1234, 2345],
  ['app:', 1234, 2345],
  ['1234', 1234, 2345],
  ['4321', 4321, 0],
  ['77', 77, 0],
  ['short', 8, 0],
  ['app:staff', 1234, 50],
  ['app:60', 1234, 60],
  ['4321:staff', 4321, 50],
  [':staff', 0, 50],
  ['1000680000:2147483647', 1_000_680_000, 2_147_483_647],
])('resolves USER "%s" to %i:%i', async (user, uid, gid) => {
  expect(await resolveUser(user, async path => FILES[path])).toEqual({ uid, gid })
})

it.each([
  ['www-data', 'no user "www-data"'],
  ['app:wheel', 'no group "wheel"'],
  ['2147483648', 'no user "2147483648"'],
  ['-1', 'no user "-1"'],
])('refuses USER "%s"', async (user, message) => {
  await expect(resolveUser(user, async path => FILES[path])).rejects.toThrow(message)
})

it.each(['', 'root', '0', '7:8'])('resolves USER "%s" without reading files from the image', async user => {
  await resolveUser(user, () => Promise.reject(new Error('a file was read')))
})
