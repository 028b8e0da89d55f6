import { gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { trialOptions, wordsOf } from '../../../../../daemon/host/drivers/machine/kernel-options.ts'
import { systemImageOf } from '../../../../../daemon/host/drivers/machine/system-image.ts'
import { kernelOf, rootOf } from '../../../../support/pretend-disk.ts'

const root = rootOf({ name: 'v1' })
const kernel = kernelOf('v1', 'x64')
const withAt = (offset: number, text: string) => Buffer.concat([Buffer.alloc(offset), Buffer.from(text), root])

const partsOf = (files: Record<string, Buffer>, needsEfi = true) =>
  systemImageOf(
    Object.entries(files).map(([path, bytes]) => ({ path, size: bytes.byteLength, head: bytes.subarray(0, 4096) })),
    { architecture: 'x64', needsEfi },
  )

test.each([
  ['root.img', 'vmlinuz', 'initrd.img'],
  ['rootfs.ext4', 'bzImage', 'initramfs.cpio.gz'],
  ['image.root-x86-64.raw', 'image.vmlinuz', 'image.initrd'],
  ['root.squashfs', 'vmlinuz-6.1.0-30-amd64', 'initrd.img-6.1.0-30-amd64'],
])('recognizes %s, %s and %s as root file system, kernel and initrd', (...names) => {
  const found = partsOf({ [names[0]]: root, [names[1]]: kernel, [names[2]]: root, 'README.md': root })
  expect([found.root.path, found.kernel.path, found.initrd?.path]).toEqual(names)
})

test.each([
  ['the image has no root file system', { vmlinuz: kernel }],
  ['the image has no kernel', { 'root.img': root, vmlinuz: Buffer.alloc(0) }],
  ['more than one kernel', { 'root.img': root, vmlinuz: kernel, 'vmlinuz.old': kernel }],
  ['is compressed with gzip', { 'root.img': gzipSync(root), vmlinuz: kernel }],
  ['is compressed with bzip2', { 'root.img': withAt(0, 'BZh9'), vmlinuz: kernel }],
  ['is compressed with lz4', { 'root.img': withAt(0, '\x04"M\x18'), vmlinuz: kernel }],
  ['is compressed with legacy lz4', { 'root.img': withAt(0, '\x02!L\x18'), vmlinuz: kernel }],
  ['is a zip archive', { 'root.img': withAt(0, 'PK\x03\x04'), vmlinuz: kernel }],
  ['is a whole disk', { 'root.img': withAt(512, 'EFI PART'), vmlinuz: kernel }],
  ['is not a kernel that UEFI can start', { 'root.img': root, vmlinuz: Buffer.from('MZ') }],
  ['is truncated', { 'root.img': root, vmlinuz: kernel.subarray(0, 5000) }],
  ['is for arm64, but this host is x64', { 'root.img': root, vmlinuz: kernelOf('v1', 'arm64') }],
])('refuses an image: %s', (reason, files) => {
  expect(() => partsOf(files)).toThrow(reason)
})

test('on a host without EFI, accepts a kernel of unknown format but rejects one for another architecture', () => {
  expect(partsOf({ 'root.img': root, zImage: root }, false).kernel.path).toBe('zImage')
  expect(() => partsOf({ 'root.img': root, Image: withAt(0x38, 'ARMd') }, false)).toThrow('is for arm64')
})

test('the kernel command line for testing a new OS runs the original init command and forces panic=1', () => {
  const line = trialOptions(wordsOf('root=/dev/sda2 panic=0 init=/lib/init a="b c" -- verbose'), 60).join(' ')
  expect(line).toMatch(/^root=\/dev\/sda2 a="b c" panic=1 \S+ init=\/bin\/sh -- -c "[^"]* & exec \/lib\/init verbose"$/)
})
