// Writes X.509 certificates (RFC 5280). Import it only from code that is bundled separately, since few daemons need it.
import { createHash, createPublicKey, type KeyObject, randomBytes, sign } from 'node:crypto'
import { isIP } from 'node:net'
import { AsnConvert, OctetString } from '@peculiar/asn1-schema'
import * as x509 from '@peculiar/asn1-x509'

const COMMON_NAME = '2.5.4.3'
/** The OID of the signature algorithm (RFC 5758, 3.2). */
const ECDSA_WITH_SHA256 = '1.2.840.10045.4.3.2'

export interface CertificateFields {
  readonly subject: string
  /** DNS names and IP addresses. */
  readonly names: readonly string[]
  readonly publicKey: KeyObject
  readonly notBefore: Date
  readonly notAfter: Date
  readonly isAuthority?: boolean
}

/** Returns the certificate in PEM. The issuer's key must be on the curve P-256. */
export function signCertificate(
  { subject, names, publicKey, notBefore, notAfter, isAuthority = false }: CertificateFields,
  issuer: { readonly name: string; readonly key: KeyObject },
): string {
  const algorithm = new x509.AlgorithmIdentifier({ algorithm: ECDSA_WITH_SHA256 })
  const keyIdentifier = new x509.KeyIdentifier(identifierOf(createPublicKey(issuer.key)))
  const forRole = isAuthority
    ? [extension(x509.id_ce_keyUsage, new x509.KeyUsage(x509.KeyUsageFlags.keyCertSign), true)]
    : [
        extension(x509.id_ce_subjectAltName, new x509.SubjectAlternativeName(names.map(generalName))),
        extension(x509.id_ce_extKeyUsage, new x509.ExtendedKeyUsage([x509.id_kp_serverAuth])),
      ]
  const body = new x509.TBSCertificate({
    version: x509.Version.v3,
    serialNumber: serial(),
    signature: algorithm,
    issuer: nameOf(issuer.name),
    subject: nameOf(subject),
    validity: new x509.Validity({ notBefore, notAfter }),
    subjectPublicKeyInfo: AsnConvert.parse(derOf(publicKey), x509.SubjectPublicKeyInfo),
    extensions: new x509.Extensions([
      extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: isAuthority }), true),
      // Strict verifiers, such as Python's, require the key identifiers.
      extension(x509.id_ce_subjectKeyIdentifier, new x509.SubjectKeyIdentifier(identifierOf(publicKey))),
      extension(x509.id_ce_authorityKeyIdentifier, new x509.AuthorityKeyIdentifier({ keyIdentifier })),
      ...forRole,
    ]),
  })
  const signature = sign('sha256', Buffer.from(AsnConvert.serialize(body)), issuer.key)
  const whole = new x509.Certificate({
    tbsCertificate: body,
    signatureAlgorithm: algorithm,
    signatureValue: new Uint8Array(signature).buffer,
  })
  const lines = Buffer.from(AsnConvert.serialize(whole))
    .toString('base64')
    .match(/.{1,64}/g)!
  return `-----BEGIN CERTIFICATE-----\n${lines.join('\n')}\n-----END CERTIFICATE-----\n`
}

const derOf = (publicKey: KeyObject): Buffer => publicKey.export({ type: 'spki', format: 'der' })

const identifierOf = (publicKey: KeyObject): Uint8Array =>
  new Uint8Array(createHash('sha256').update(derOf(publicKey)).digest().subarray(0, 20))

const nameOf = (commonName: string): x509.Name =>
  new x509.Name([
    new x509.RelativeDistinguishedName([
      new x509.AttributeTypeAndValue({ type: COMMON_NAME, value: new x509.AttributeValue({ utf8String: commonName }) }),
    ]),
  ])

/** Generates a random serial number, which must be positive and at most 20 bytes long (RFC 5280, 4.1.2.2). */
function serial(): ArrayBuffer {
  const bytes = new Uint8Array(randomBytes(16))
  bytes[0] = (bytes[0]! & 0x7f) | 0x40
  return bytes.buffer
}

const extension = (id: string, value: unknown, critical = false): x509.Extension =>
  new x509.Extension({ extnID: id, critical, extnValue: new OctetString(AsnConvert.serialize(value)) })

const generalName = (name: string): x509.GeneralName =>
  new x509.GeneralName(isIP(name) === 0 ? { dNSName: name } : { iPAddress: name })
