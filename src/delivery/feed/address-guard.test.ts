import dns from 'node:dns';
import { guardAddresses } from './address-guard.ts';

const resolving = (addresses: readonly string[], allowed: readonly string[] = []) =>
  guardAddresses(allowed, () => Promise.resolve(addresses))('siem.example');

it.each(
  `0.0.0.0 127.9.9.9 10.0.0.1 172.31.255.255 192.168.1.1 169.254.169.254 100.100.100.200 168.63.129.16
  224.0.0.1 255.255.255.255 :: ::1 fe80::1 fe80::1%eth0 fd00:ec2::254 fec0::1 ff02::1 ::127.0.0.1
  ::ffff:127.0.0.1 ::ffff:a9fe:a9fe 64:ff9b::a00:1 64:ff9b:1::808:808 2002:7f00:1:: 2001::1`.split(/\s+/),
)('refuses %s, as a host and as the address of one', async (address) => {
  await expect(guardAddresses([])(address)).rejects.toThrow(/^its address is not public$/);
  await expect(resolving([address])).rejects.toThrow('not public');
});

it('yields only the public and the allowed addresses of a name', async () => {
  const permitted = [
    '8.8.8.8',
    '172.32.0.1',
    '2606:4700::1',
    '64:ff9b::808:808',
    '10.1.2.3',
    '::ffff:10.1.0.1',
    '::1',
  ];
  expect(await resolving(['10.2.0.1', ...permitted, '127.0.0.1'], ['10.1.0.0/16', '::1'])).toEqual(permitted);
});

it('resolves the names that only the system knows', async () => {
  expect(await guardAddresses(['127.0.0.0/8'])('localhost')).toContain('127.0.0.1');
  await expect(guardAddresses([])('localhost')).rejects.toThrow('not public');
});

it.each([dns.TIMEOUT, dns.SERVFAIL])('keeps a name from the system resolver after %s', async (code) => {
  const { prototype } = dns.promises.Resolver;
  const spies = [
    jest.spyOn(prototype, 'resolve4').mockRejectedValue({ code }),
    jest.spyOn(prototype, 'resolve6').mockRejectedValue({ code: dns.NODATA }),
    jest.spyOn(dns.promises, 'lookup').mockRejectedValue(new Error('the system was asked')),
  ];
  try {
    await expect(guardAddresses([])('siem.example')).rejects.toThrow('DNS lookup failed');
  } finally {
    for (const spy of spies) spy.mockRestore();
  }
});

it.each(['siem.example', '10.0.0.0/33', '10.0.0.0/', '::/129'])('rejects the network %s', (range) => {
  expect(() => guardAddresses([range])).toThrow('is not a network');
});
