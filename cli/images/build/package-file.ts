import { FleetError } from '../../../protocol/index.ts'
import { type FileEntry, headOf, quote } from '../../../protocol/tree/index.ts'
import { assertZipEnds, isZip, zipMembers } from './archive-zip.ts'

/**
 * Matches the names of Java, Python and PHP packages. Only the extension distinguishes such a package from an ordinary
 * zip, which should be unpacked.
 */
const PACKAGE_NAME = /\.(jar|war|ear|aar|hpi|jpi|whl|egg|pex|par|pyz|pyzw|phar)$/i

/**
 * Whether a file is a package: a zip that a runtime reads directly, such as a jar. Returns false for a zip with a
 * launcher prepended, which is treated as an executable.
 */
export const isPackageFile = (file: FileEntry): boolean => PACKAGE_NAME.test(file.path) && isZip(headOf(file, 4))

const damaged = (location: string, error: Error): FleetError =>
  error instanceof FleetError
    ? error
    : new FleetError(
        'bad-input',
        `${quote(location)} is damaged or incomplete (${error.message}); download or build it again`,
      )

/** Throws `bad-input` if a package is truncated, which would otherwise only be noticed when a host runs it. */
export const assertCompletePackage = (location: string): Promise<void> =>
  assertZipEnds(location).catch(error => Promise.reject(damaged(location, error)))

export const packageMembers = (location: string): Promise<string[]> =>
  zipMembers(location).catch(error => Promise.reject(damaged(location, error)))
