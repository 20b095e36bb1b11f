package org.apache.kafka.controller;

import com.sun.management.OperatingSystemMXBean;

import org.openjdk.jmh.infra.BenchmarkParams;
import org.openjdk.jmh.infra.IterationParams;
import org.openjdk.jmh.profile.InternalProfiler;
import org.openjdk.jmh.results.AggregationPolicy;
import org.openjdk.jmh.results.IterationResult;
import org.openjdk.jmh.results.Result;
import org.openjdk.jmh.results.ScalarResult;

import java.lang.management.ManagementFactory;
import java.util.Collection;
import java.util.List;

/**
 * A JMH profiler that reports the CPU time of the whole process for each operation, including the garbage collector and the
 * compiler. It also reports the heap size of the image.
 */
public class Measured implements InternalProfiler {
    private static final OperatingSystemMXBean PROCESS = (OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean();

    static volatile double heapPerPartition;

    private static volatile long left;
    private long begin;

    /** Runs work between two operations without counting its CPU time. */
    static void leaveOut(Runnable work) {
        long before = PROCESS.getProcessCpuTime();
        work.run();
        left += PROCESS.getProcessCpuTime() - before;
    }

    /** Collects the garbage of earlier operations, so that it does not count for the next one. */
    static void cleanHeap() {
        leaveOut(System::gc);
    }

    static long heap() {
        System.gc();
        System.gc();
        return ManagementFactory.getMemoryMXBean().getHeapMemoryUsage().getUsed();
    }

    @Override
    public void beforeIteration(BenchmarkParams benchmark, IterationParams iteration) {
        left = 0;
        begin = PROCESS.getProcessCpuTime();
    }

    @Override
    public Collection<? extends Result> afterIteration(BenchmarkParams benchmark, IterationParams iteration, IterationResult result) {
        double nanos = PROCESS.getProcessCpuTime() - begin - left;
        return List.of(
            new ScalarResult("cpu", nanos / result.getMetadata().getMeasuredOps(), "ns/op", AggregationPolicy.AVG),
            new ScalarResult("heap", heapPerPartition, "B/partition", AggregationPolicy.AVG));
    }

    @Override
    public String getDescription() {
        return "processor time of the process and heap of the image";
    }
}
