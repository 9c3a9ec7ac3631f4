# Runs one unit of Redis' suite in this process, and prints one line for each event.
#
#   tclsh driver.tcl UNIT STORES OPTION...
#
# STORES lists host and port of each store behind a ring; it is empty for a bare server.
# The options are those of the suite's test_helper.tcl.

namespace eval driver {
    variable unit [lindex $::argv 0]
    variable stores [lindex $::argv 1]
    variable answer_limit_ms 10000
    variable test_limit_ms 300000
    # One dictionary for each running test. A test may contain tests.
    variable running {}
    # Arrays by the number of a client.
    variable in_transaction
    variable protocol
}

set argv [lrange $argv 2 end]
set file [open tests/test_helper.tcl]
set harness [read $file]
close $file
# The end of the harness starts a coordinator, which gives up at the first hang.
set main [string last "\nif \{\$::client\} \{" $harness]
if {$main < 0} {error "this version of test_helper.tcl is not supported: update driver.tcl"}
eval [string range $harness 0 $main]
unset file harness main

proc driver::report {args} {
    set fields [lmap field $args {regsub -all {[^ -~]+} [string range $field 0 700] " "}]
    puts "\n@@\t[join $fields \t]"
    flush stdout
}

# Sets a fact about the innermost running test, unless the test has that fact already.
proc driver::remember {key value} {
    variable running
    set test [lindex $running end]
    if {$test ne {} && ![dict exists $test {*}$key]} {
        lset running end [dict set test {*}$key $value]
    }
}

proc driver::fact {key} {
    variable running
    set test [lindex $running end]
    if {[dict exists $test $key]} {dict get $test $key}
}

# Replaces the harness' messages to its coordinator.
proc send_data_packet {fd status data {elapsed 0}} {
    set is_test [expr {[lindex [info level -1] 0] eq "test"}]
    if {$status eq "testing"} {
        set deadline [expr {[clock milliseconds] + $driver::test_limit_ms}]
        lappend driver::running [dict create name $data deadline $deadline clients $::redis::id]
        driver::remember protocol [driver::protocol_of [driver::main_client]]
        driver::report begin $data
    } elseif {$status in {ok err} && $is_test} {
        driver::finish $status $data
    } elseif {$status eq "err"} {
        driver::remember fault "exception"
        driver::report abort $data
        driver::recover
    }
}

proc driver::finish {status details} {
    variable running
    # A test that catches the error of a time limit has not passed.
    if {$status eq "ok" && [fact fault] eq {}} {
        report pass [fact name]
    } else {
        set details [string range $details [string length "[fact name] in $::curfile"] end]
        report fail [fact name] [fact fault] [fact refusal] $details
        remember fault "failed"
        recover
    }
    set running [lrange $running 0 end-1]
}

# A failed test has not cleaned up. Without this, the next tests would fail for its reason.
proc driver::recover {} {
    restore_stores
    foreach id [array names ::redis::fd] {
        if {[fact clients] ne {} && $id > [fact clients]} {
            disconnect $id
        } else {
            catch {discard_unread $::redis::fd($id)}
        }
    }
    if {[main_client] ne {}} {catch {restore_main_client [main_client]}}
}

# The number of the client that tests call `r`.
proc driver::main_client {} {
    if {[llength $::servers]} {regsub {\D+} [srv 0 client] {}}
}

# The client connects again when it is used.
proc driver::disconnect {id} {
    catch {close $::redis::fd($id)}
    set ::redis::fd($id) {}
    unset -nocomplain ::driver::in_transaction($id) ::driver::protocol($id)
}

proc driver::discard_unread {fd} {
    set blocking [fconfigure $fd -blocking]
    fconfigure $fd -blocking 0
    read $fd
    fconfigure $fd -blocking $blocking
}

# Later tests may rely on the connection's state, so it stays unless it is stuck in a mode.
proc driver::restore_main_client {id} {
    set ::redis::readraw($id) 0
    set ::redis::deferred($id) 0
    set probe {::redis::unwatched_dispatch $id exists no-such-key}
    if {[fact fault] eq "time limit" || [catch $probe answer] || $answer ne "0"} {disconnect $id}
    if {[fact protocol] ne {}} {
        ::redis::unwatched_dispatch $id hello [fact protocol]
        set ::driver::protocol($id) [fact protocol]
    }
}

proc driver::protocol_of {id} {
    expr {[info exists ::driver::protocol($id)] ? $::driver::protocol($id) : 2}
}

proc driver::restore_stores {} {
    variable stores
    foreach {host port} [expr {$stores eq {} ? [list $::host $::port] : $stores}] {
        catch {ask $host $port script kill}
        catch {ask $host $port function kill}
        dict for {name value} [fact settings] {
            # A killed script takes a moment to end.
            for {set try 0} {$try < 20} {incr try} {
                if {![catch {ask $host $port config set $name $value} why]} break
                if {![string match BUSY* $why]} break
                unlimited_after 10
            }
        }
    }
}

# Sends one command on a connection of its own.
proc driver::ask {host port command args} {
    set client [redis $host $port]
    try {
        ::redis::unwatched_dispatch $::redis::id $command $args
    } finally {
        ::redis::__method__close $::redis::id $::redis::fd($::redis::id)
    }
}

proc driver::set_in_stores {arguments} {
    variable stores
    foreach {host port} $stores {
        foreach {name value} [lrange $arguments 1 end] {
            catch {remember [list settings $name] [lindex [ask $host $port config get $name] 1]}
        }
        set answer [ask $host $port config {*}$arguments]
    }
    return $answer
}

proc driver::check_deadline {} {
    set deadline [fact deadline]
    if {$deadline ne {} && [clock milliseconds] > $deadline} {
        remember fault "time limit"
        error "the test took too long"
    }
}

rename ::redis::__dispatch__raw__ ::redis::unwatched_dispatch
proc ::redis::__dispatch__raw__ {id method argv} {
    driver::check_deadline
    set command [string tolower $method]
    if {$command eq "multi"} {
        set ::driver::in_transaction($id) 1
    } elseif {$command in {exec discard reset}} {
        unset -nocomplain ::driver::in_transaction($id)
        if {$command eq "reset"} {set ::driver::protocol($id) 2}
    } elseif {$command eq "hello" && [lindex $argv 0] in {2 3}} {
        set ::driver::protocol($id) [lindex $argv 0]
    } elseif {$command eq "config" && [string equal -nocase [lindex $argv 0] set]} {
        # A queued or deferred answer cannot come from another connection: the ring refuses those.
        set is_direct [expr {!$::redis::deferred($id) && ![info exists ::driver::in_transaction($id)]}]
        if {$::driver::stores ne {} && $is_direct} {return [driver::set_in_stores $argv]}
    }
    if {[catch {::redis::unwatched_dispatch $id $method $argv} answer]} {
        # Tests catch errors and fail later, so their own message often hides the reason.
        if {[regexp {Dynomite|^CROSSSLOT|^ERR unknown (sub)?command} $answer]} {
            driver::remember refusal $answer
        }
        return -code error $answer
    }
    return $answer
}

# The suite's client reads without a time limit.
proc driver::await {fd} {
    variable answer_limit_ms
    if {[chan pending input $fd] > 0} return
    set timer [unlimited_after $answer_limit_ms {set ::driver::ready 0}]
    fileevent $fd readable {set ::driver::ready 1}
    vwait ::driver::ready
    fileevent $fd readable {}
    unlimited_after cancel $timer
    if {!$::driver::ready} {
        remember fault "time limit"
        error "no answer within $answer_limit_ms ms"
    }
}

foreach reader {redis_safe_read redis_safe_gets} {
    rename ::redis::$reader ::redis::unlimited_$reader
    proc ::redis::$reader {fd args} "driver::await \$fd; unlimited_$reader \$fd {*}\$args"
}

# Some tests poll without a limit.
rename after unlimited_after
proc after {args} {
    driver::check_deadline
    unlimited_after {*}$args
}

set ::test_server_fd none
expr {srand(1)}
if {[catch {execute_test_file $driver::unit}]} {
    driver::report abort $::errorInfo
}
driver::report end
