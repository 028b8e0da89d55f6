# Answers every request with a random number that it keeps in its data directory. It needs only perl-base.
use strict;
use IO::Socket::INET;

my $path = "$ENV{FLEET_DATA}/number";
unless (-s $path) {
  open my $new, '>', $path or die "cannot write $path: $!";
  print $new int(rand 1e12), "\n";
  $new->flush && $new->sync or die "cannot write $path: $!";
}
open my $file, '<', $path or die "cannot read $path: $!";
my $number = <$file>;

$SIG{PIPE} = 'IGNORE';
my $server = IO::Socket::INET->new(LocalPort => 8080, Listen => 16, ReuseAddr => 1) or die "cannot listen: $!";
while (my $client = $server->accept) {
  while (<$client>) { last if /^\r?$/ }
  print $client "HTTP/1.0 200 OK\r\nContent-Length: ", length $number, "\r\n\r\n", $number;
}
