//! Lists the syntax of the commands and options that only the newest Redis or Valkey has. The
//! engine learns about those commands from its store.

use super::commands::Likeness::{Equal, Outline, OwnWording, Shape};
use super::commands::{Group, data, random_write};

#[rustfmt::skip]
pub(super) const GROUPS: &[Group] = &[
    // Strings
    data(Equal, &[
        "delex $string [(ifeq|ifne) $value]", "delifeq $string $value", "digest $string",
        "increx $number [byfloat $score|byint $integer] [saturate] [ubound $integer] [pxat $moment_ms|persist]",
        "set $string $value ifeq $value [get]",
    ]),
    // Arrays
    data(Equal, &[
        "arcount $array", "ardel $array {$count}", "ardelrange $array {$count $count}", "arget $array $count",
        "argetrange $array $count $count", "argrep $array $count $count {exact $member|glob $pattern} [withvalues]",
        "arinfo $array [full]", "arinsert $array {$value}", "arlastitems $array $count [rev]", "arlen $array",
        "armget $array {$count}", "armset $array {$count $value}", "arnext $array",
        "arop $array $count $count (sum|min|max|and|or|xor|match $member|used)", "arring $array $count {$value}",
        "arscan $array $count $count [limit $count]", "arseek $array $count", "arset $array $count {$value}",
    ]),
    // Streams
    data(Equal, &[
        "xackdel $stream $group [keepref|delref|acked] ids (1|2 $id) $id",
        "xdelex $stream [keepref|delref|acked] ids (1|2 $id) $id",
        "xcfgset $stream [idmp-duration $count] [idmp-maxsize $count]", "xidmprecord $stream p i $id",
        "xnack $stream $group (silent|fail|fatal) ids (1|2 $id) $id [retrycount $count] [force]",
        "xtrim $stream (maxlen $count|minid $id) (keepref|delref|acked)",
    ]),
    data(Shape, &["xreadgroup group $group $consumer [block 1] claim 0 streams $stream! >"]),
    // Vector sets. Each store builds its own search graph, so the data is not compared.
    random_write(Equal, &[
        "vadd $vectors values 2 $member $member $member [setattr $object]", "vcard $vectors", "vdim $vectors",
        "vemb $vectors $member [raw]", "vgetattr $vectors $member", "vismember $vectors $member",
        "vrange $vectors $first $last [$count]", "vrem $vectors $member", "vsetattr $vectors $member $object",
        "vsim $vectors (ele 1|values 2 9 1) [withscores] [withattribs] [count $count] [truth] [nothread]",
    ]),
    random_write(Shape, &["vinfo $vectors", "vrandmember $vectors [$signed]"]),
    random_write(Outline, &["vlinks $vectors $member [withscores]"]),
    // Scripts
    data(OwnWording, &["eval $typed_script 1 $zset"]),
];
